"""What the tests' pod runs. Arguments: a PEM file, and the ports for HTTP, HTTPS and an echo."""

import asyncio
import hashlib
import os
import ssl
import sys

from aiohttp import web

PAGE = '<a href="/next">next</a>'


async def handle(request):
    match request.path:
        case "/page":
            return web.Response(text=PAGE * int(request.query.get("times", 1)), content_type="text/html")
        case "/moved":
            return web.Response(status=302, headers={"Location": "/page"})
        case "/socket":
            socket = web.WebSocketResponse()
            await socket.prepare(request)
            await socket.send_str("hello")
            async for message in socket:
                await socket.send_str(message.data.upper())
            return socket
        case "/endless" | "/broken":
            response = web.StreamResponse()
            await response.prepare(request)
            await response.write(b"first\n")
            if request.path == "/broken":
                request.transport.close()
            try:
                await asyncio.Event().wait()
            finally:
                print("left", request.path_qs, flush=True)
    body = hashlib.sha256(await request.content.read()).hexdigest()
    seen = {"method": request.method, "path": request.raw_path, "tls": request.secure, "body": body}
    return web.json_response({**seen, "headers": dict(request.headers)}, status=202)


async def echo(reader, writer):
    while data := await reader.read(65536):
        writer.write(data)
        await writer.drain()
    writer.write(b"bye")
    writer.close()


async def main(pem, http_port, https_port, echo_port):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pem)
    address, loop = os.environ["POD_IP"], asyncio.get_running_loop()
    server = web.Server(handle, handler_cancellation=True)
    await loop.create_server(server, address, http_port)
    await loop.create_server(server, address, https_port, ssl=context)
    await (await asyncio.start_server(echo, address, echo_port)).serve_forever()


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], *map(int, sys.argv[2:5])))
