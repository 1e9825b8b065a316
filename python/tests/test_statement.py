"""What is known of a statement before it runs."""

import unittest

from tidemark._engine.syntax.statement import Statement, split


class StatementTest(unittest.TestCase):
    def test_only_a_semicolon_outside_text_and_comments_divides_statements(self) -> None:
        first = """select 'é;', $q$;$q$, e'\\';', "a;""b" /* ; /* ; */ ; */ -- ;\r"""
        self.assertEqual([each.text for each in split(f"{first};; from t; -- end")], [first, " from t"])
        self.assertEqual(Statement(first).words[-1], 'a;"b')
        for broken in "/* open", "'open":
            self.assertEqual(len(split(f"select 1; {broken}")), 2)

    def test_a_table_counts_where_it_is_read(self) -> None:
        for text, uses in {
            "select t, t.t from t order by t": 1,
            "from t a, 'T' b": 2,
            "from default.t where 1 in (select n from t)": 2,
            "create view t2 as select t from t": 1,
            "from histogram(t, n)": 2,
        }.items():
            self.assertEqual(Statement(text).uses()["t"], uses, text)

    def test_a_named_subquery_is_repeated_if_it_is_read_twice(self) -> None:
        for text, repeats in {
            "with c as (from t) select c.a, c.b, c from c": False,
            "with c(a) as materialized (from t) from c x, c y": True,
            "with recursive c as (from t union from c) from c": True,
            "pivot t on a": True,
        }.items():
            self.assertEqual(Statement(text).repeats_a_subquery(), repeats, text)

    def test_only_constants_that_all_rows_must_meet_restrict_a_column(self) -> None:
        text = "from t where 1 = t.A and b in (?, 2) and c > current_date - 1 and (d = 1 or e = 1) and f = g and h <> 1"
        self.assertEqual(Statement(text).restrictions(), {"a": "=", "b": "in", "c": ">"})

    def test_a_count_is_bare_without_any_other_clause(self) -> None:
        for text in "select count(*) from t", 'from default."a b" x select count() as "n"':
            self.assertTrue(Statement(text).is_bare_count(), text)
        for rest in "from t where a", "filter (a) from t", "over () from t", "from t, u", "from t using sample 1":
            self.assertFalse(Statement(f"select count(*) {rest}").is_bare_count(), rest)
