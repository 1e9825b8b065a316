"""The JSON of requests."""

import json
import unittest

from tidemark._client.connection import encode


class EncodingTest(unittest.TestCase):
    def test_a_text_takes_no_more_bytes_than_in_its_statement(self) -> None:
        text = "\u044f" * 1000
        self.assertEqual(encode({"text": text}), b'{"text": "' + text.encode() + b'"}')

    def test_a_lone_surrogate_is_escaped(self) -> None:
        self.assertEqual(json.loads(encode({"name": "a\udc80"})), {"name": "a\udc80"})
