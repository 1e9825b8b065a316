"""What the server runs in its SQL workers. The client imports nothing of this subpackage."""
