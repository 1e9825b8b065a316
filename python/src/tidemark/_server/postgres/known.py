"""What a worker keeps of the catalog between statements. Making its rows again would take seconds with thousands of tables."""

from typing import Any

from tidemark._client.connection import Connection, Document


class KnownTables:
    """The server's last description of the caller's tables, and what was made of it. Not safe for concurrent use."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._reader: object = None
        self.told: Document = {"version": ""}
        self.made: dict[str, Any] = {}

    def refresh(self, reader: object) -> None:
        """Asks the server, which checks the caller's rights. reader has what else the rows depend on, such as the search path."""
        answer = self._connection.action("postgres_catalog", known=self.told["version"])
        if answer["version"] != self.told["version"]:
            self.told = answer
            self.made = {}
        if reader != self._reader:
            self._reader = reader
            self.made = {}
