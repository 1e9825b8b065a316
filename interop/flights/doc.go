// Package flights takes a real data set through the table commands, pyarrow, DuckDB and Polars.
package flights
