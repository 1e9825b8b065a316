"""Computes the rows of statements that write. The server checks and stores them."""
