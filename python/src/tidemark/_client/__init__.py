"""The client: reads, writes and manages tables over Arrow Flight. It needs only pyarrow, and imports the engine when SQL is first used."""
