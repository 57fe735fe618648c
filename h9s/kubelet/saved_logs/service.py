"""The SavedLogs service of one node."""

from __future__ import annotations

import grpc.aio

from h9s._pb import saved_logs_pb2_grpc
from h9s._pb.saved_logs_pb2 import (
    FindSavedLogsRequest,
    FindSavedLogsResponse,
    ReadSavedLogRequest,
    ReadSavedLogResponse,
)
from h9s.errors import H9sError
from h9s.kubelet.rpc.calls import Context, abort, require_apiserver
from h9s.kubelet.saved_logs.saver import LogSaver


class SavedLogsServer(saved_logs_pb2_grpc.SavedLogsServicer):
    """Answers apiservers, which have checked the user's permission."""

    def __init__(self, saver: LogSaver, *, is_secure: bool) -> None:
        """Create the service. With `is_secure`, the port has TLS, and callers need a client certificate."""
        self._saver = saver
        self._is_secure = is_secure

    def add_to(self, server: grpc.aio.Server) -> None:
        """Add this service to the gRPC server."""
        saved_logs_pb2_grpc.add_SavedLogsServicer_to_server(self, server)

    async def FindSavedLogs(self, request: FindSavedLogsRequest, context: Context) -> FindSavedLogsResponse:
        """Return the logs on this node that match."""
        try:
            if self._is_secure:
                require_apiserver(context)
            return await self._saver.find(request)
        except H9sError as error:
            return await abort(context, error)

    async def ReadSavedLog(self, request: ReadSavedLogRequest, context: Context) -> ReadSavedLogResponse:
        """Return the lines of one log."""
        try:
            if self._is_secure:
                require_apiserver(context)
            return await self._saver.read(request)
        except H9sError as error:
            return await abort(context, error)
