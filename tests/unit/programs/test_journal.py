import logging
import os

import pytest

from h9s.programs.daemon import LineFormatter
from h9s.programs.journal import with_priority


@pytest.mark.parametrize(
    ("level", "prefix"),
    [("DEBUG", "<7>"), ("INFO", ""), ("WARNING", "<4>"), ("ERROR", "<3>"), ("CRITICAL", "<2>")],
)
def test_the_journal_gets_the_priority_of_each_line(monkeypatch, level, prefix):
    monkeypatch.setenv("JOURNAL_STREAM", f"{os.fstat(2).st_dev}:{os.fstat(2).st_ino}")
    record = logging.makeLogRecord({"levelno": getattr(logging, level), "msg": "a\n<0>b"})
    assert LineFormatter().format(record) == f"{prefix}a\\n<0>b"
    assert with_priority("a\nb", record.levelno) == f"{prefix}a\n{prefix}b"


def test_a_log_file_gets_no_priorities_although_the_variable_is_inherited(monkeypatch):
    monkeypatch.setenv("JOURNAL_STREAM", "0:0")
    assert with_priority("a", logging.ERROR) == "a"
