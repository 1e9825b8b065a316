"""Expressions that divide decimals as PostgreSQL does. DuckDB divides them as floats.

They read the scales from the values, so the stored query of a view stays right when a column gets another scale.
"""

from .functions import steps

SCALE = 24
"""Is that of QUOTIENT. PostgreSQL has more decimals only for a quotient below 1e-8, or for operands with more."""


def _digits(name: str) -> str:
    """A float's exponent becomes something that no cast takes."""
    return f"{name} := ltrim(replace(replace(@{name}, '.', ''), 'e', '?'), '-0'), {name}_scale := strlen(split_part(@{name}, '.', 2))"


def _leading(name: str) -> tuple[str, str]:
    """Returns the position and the value of a number's first digit in base 10,000. Positions are shifted to be positive."""
    exponent = f"(strlen(@{name}) - @{name}_scale + 39)"
    return f"{exponent} // 4", f"CAST(left(@{name} || '0000', {exponent} % 4 + 1) AS INTEGER)"


def _quotient() -> str:
    """PostgreSQL estimates the size of a quotient from those first digits, and rounds it to at least 16 significant decimals."""
    (a_position, a_digit), (b_position, b_digit) = _leading("a"), _leading("b")
    position = f"{a_position} - {b_position} - CAST({a_digit} <= {b_digit} AS INTEGER)"
    return steps(
        "a := CAST($1 AS VARCHAR), b := CAST($2 AS VARCHAR)",
        f"{_digits('a')}, {_digits('b')}, sign := if(starts_with(@a, '-') = starts_with(@b, '-'), '1', '-1')",
        f"""a := @a, b := rtrim(@b, '0'), sign := @sign, shift := @b_scale - @a_scale - strlen(@b) + strlen(rtrim(@b, '0')),
            scale := least(greatest(16 - 4 * ({position}), @a_scale, @b_scale), {SCALE})""",
        # Unlike error(), a cast that fails can be within TRY.
        f"""a := CAST('0' || @a || repeat('0', @scale + @shift) AS HUGEINT),
            b := CAST(if(@b = '', 'division by zero', @b) || repeat('0', 0 - @scale - @shift) AS HUGEINT),
            factor := CAST(@sign || repeat('0', {SCALE} - @scale) AS HUGEINT)""",
        f"CAST((@a + (@b >> 1)) // @b * @factor AS DECIMAL(38, 0)) * CAST('{10**-SCALE:.{SCALE}f}' AS DECIMAL(38, {SCALE}))",
    )


QUOTIENT = _quotient()
"""Has the digits of PostgreSQL's $1 / $2, or overflows."""


def checked(boundary: float, is_float: bool) -> str:
    """Returns $1 as a decimal, and fails if its last digits decide how it is rounded to $2 decimals.

    boundary is the fraction of the last decimal at which that result changes. Unless it is a float, a value right there is exact.
    """
    distance = f"abs(@scaled - {boundary} - round(@scaled - {boundary}))"
    is_inexact = "@value <> 0" if is_float else "@value <> round(@value, 12)"
    reason = "'PostgreSQL may round ' || @value || ' the other way; write the expression with one division, or round its parts'"
    result = "CAST(@value AS DECIMAL(38, 14))" if is_float else "@value"
    return steps(
        "value := $1, unit := pow(10, $2)",
        "value := @value, unit := @unit, scaled := abs(CAST(@value AS DOUBLE)) * @unit",
        f"if({is_inexact} AND {distance} * pow(10, 14) < @scaled + 1000 * @unit, error({reason}), {result})",
    )


def compared(others: int) -> str:
    """Returns $1 as a float, and fails if its last digits decide how it compares with one of the further operands."""
    value = "CAST($1 AS DOUBLE)"
    is_near = " OR ".join(f"abs({value} - CAST(${at + 2} AS DOUBLE)) * pow(10, 11) < 1 + abs({value})" for at in range(others))
    reason = f"'PostgreSQL may compare ' || {value} || ' the other way; write the expression with one division, or round it'"
    return f"CASE WHEN {is_near} THEN error({reason}) ELSE {value} END"
