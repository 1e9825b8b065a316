"""What the tests share. They run against the server at $TIDEMARK_FLIGHT, with the command `tidemark` on PATH."""

import os
import subprocess
import unittest
import urllib.request
import uuid

import tidemark


def restart() -> None:
    """Has the program that runs the tests kill the server, and returns while that starts again."""
    with urllib.request.urlopen(os.environ["RESTART_URL"], b"", timeout=120):
        pass


def shell(script: str) -> str:
    return subprocess.run(["sh", "-ec", script], check=True, stdout=subprocess.PIPE, text=True).stdout


class ServerTest(unittest.TestCase):
    def setUp(self) -> None:
        self.db = self.enterContext(tidemark.connect())
        self.name = "t" + uuid.uuid4().hex[:12]
