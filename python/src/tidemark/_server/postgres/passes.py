"""Lists the passes that give a syntax tree PostgreSQL's meaning. They leave plain SQL of DuckDB, so a view can store it.

To add one, write a function of the tree and the session, and enter it below with the passes that must run before it.
"""

from collections.abc import Callable
from graphlib import TopologicalSorter

from tidemark._engine.syntax.tree import Tree

from .arrays import print_arrays, unnest_together
from .calls import bin_times, expand_series, match_patterns, subtract_instants, supply_functions
from .corrections import mark_written
from .dialect import resolve_catalog
from .digits import keep_json_digits, print_unscaled, print_unscaled_elements
from .integers import divide_integers, refuse_zero_divisors
from .jsonb import contain_json, index_scalars, read_json
from .jsonvalues import keep_json_values
from .literals import read_arrays_and_bytes, type_constants
from .names import name_columns
from .numbers import cast_floats, cast_numerics, print_floats
from .orders import place_nulls
from .placeholders import find_placeholders
from .quotients import round_quotients, store_quotients, warn_of_retyped_columns, warn_of_stored_quotients
from .rows import compare_rows
from .rules import correct_calls, correct_typed_calls
from .session import Session
from .texttypes import compare_text_types, convert_intervals

Pass = Callable[[Tree, Session], None]


def bind_parameters(tree: Tree, session: Session) -> None:
    session.parameters.bind(tree)


_NEEDS: dict[Pass, list[Pass]] = {
    name_columns: [],  # names come from the expressions as they were written
    mark_written: [],
    find_placeholders: [name_columns],
    bind_parameters: [mark_written, find_placeholders],  # from here on, a parameter with a value is a constant
    read_arrays_and_bytes: [bind_parameters],
    index_scalars: [bind_parameters],
    resolve_catalog: [read_arrays_and_bytes, index_scalars],  # which read the types of casts as they were written
    unnest_together: [resolve_catalog],  # which removes pg_catalog from the name
    cast_floats: [read_arrays_and_bytes],
    compare_rows: [read_arrays_and_bytes],  # which turns = ANY into IN
    convert_intervals: [resolve_catalog, compare_rows],
    correct_calls: [resolve_catalog, compare_rows, unnest_together, convert_intervals],  # the first removes pg_catalog from the names of functions and collations
    match_patterns: [correct_calls],
    supply_functions: [correct_calls],
    expand_series: [correct_calls],
    read_json: [correct_calls],
    # It asks whether DuckDB can plan the query, so it needs the passes for what DuckDB would refuse.
    bin_times: [read_json, compare_rows, match_patterns, supply_functions, expand_series, cast_floats],
    # DuckDB tells types only of a query that is valid for it. So a pass that calls Tree.types comes after this one.
    contain_json: [bin_times],
    print_unscaled_elements: [contain_json],
    print_arrays: [print_unscaled_elements],
    warn_of_stored_quotients: [supply_functions],  # which makes a cast of to_char
    warn_of_retyped_columns: [bind_parameters],
    # These need not look at the casts that are added from here on.
    divide_integers: [print_arrays, warn_of_stored_quotients, warn_of_retyped_columns],
    print_floats: [divide_integers],  # which makes floats of some integers
    print_unscaled: [print_floats],
    round_quotients: [print_unscaled],  # from here on, the divisions have fractions, and some casts to text are not the user's
    cast_numerics: [round_quotients],  # which makes decimals of some of their operands
    store_quotients: [cast_numerics],  # which makes decimals of floats and text
    type_constants: [store_quotients],  # which decides the scale beside a constant
    correct_typed_calls: [type_constants],  # by now, the numbers have their final types
    subtract_instants: [correct_typed_calls],  # which makes instants of some dates
    compare_text_types: [subtract_instants],
    refuse_zero_divisors: [compare_text_types],  # which puts operands in two places
    keep_json_values: [refuse_zero_divisors],
    keep_json_digits: [keep_json_values],  # it hides the operators of JSON from the others
    place_nulls: [keep_json_digits],  # it is the last, because the session keeps some of the nodes
}
_ORDER = list(TopologicalSorter(_NEEDS).static_order())


def run_passes(tree: Tree, session: Session) -> None:
    """Each pass sees the nodes that the earlier ones have added."""
    for each in _ORDER:
        tree.find_nodes()
        each(tree, session)
