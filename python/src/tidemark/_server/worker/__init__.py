"""A SQL worker: its start, its confinement, and the loop that answers the server."""
