"""What the server runs in its SQL workers. Neither the client nor the engine imports it."""
