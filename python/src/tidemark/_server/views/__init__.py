"""The plans and rounds of views."""
