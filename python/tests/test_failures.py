"""What a SQL worker tells the server of an error. These tests need no server."""

import unittest
from collections.abc import Callable

import duckdb

from tidemark import InvalidError, ReplacedError
from tidemark._engine.syntax.clauses import clauses_of
from tidemark._engine.syntax.statement import Statement
from tidemark._server.postgres.constants import constant
from tidemark._server.worker.failures import failure_of


class Failures(unittest.TestCase):
    def code_of(self, fail: Callable[[], object]) -> str:
        with self.assertRaises((InvalidError, duckdb.Error, OSError)) as caught:
            fail()
        return failure_of(caught.exception)["sqlstate"]

    def test_the_packages_refusals_have_their_codes(self) -> None:
        self.assertEqual(self.code_of(lambda: clauses_of(Statement("update t set a"))), "42601")
        self.assertEqual(self.code_of(lambda: clauses_of(Statement("update t set (a, b) = (select 1, 2)"))), "0A000")
        self.assertEqual(self.code_of(lambda: constant("{", "INTEGER[]")), "22P02")
        self.assertEqual(self.code_of(lambda: constant("9" * 39, "DECIMAL")), "22003")

    def test_no_code_is_guessed_from_the_words_of_the_package(self) -> None:
        self.assertEqual(failure_of(InvalidError("Parser Error: x")), {"kind": "InvalidError", "message": "Parser Error: x"})
        self.assertEqual(failure_of(ReplacedError("x")), {"kind": "AbortedError", "message": "x"})

    def test_duckdbs_errors_get_postgresqls_codes_also_while_a_result_streams(self) -> None:
        for query, code in {
            "select from where": "42601",
            "select absent from range(1)": "42703",
            "select absent(1)": "42883",
            "select 'x'::int": "22P02",
            "select '99999999999'::int": "22003",
            "select 1000::decimal(5, 2)": "22003",
            "select 2147483647 + 1": "22003",
            "select 1 // (range - 500000) from range(1000000)": "22012",
        }.items():
            with self.subTest(query), duckdb.connect() as db:
                self.assertEqual(self.code_of(lambda: db.sql(query).to_arrow_reader(1000).read_all()), code)  # noqa: B023
