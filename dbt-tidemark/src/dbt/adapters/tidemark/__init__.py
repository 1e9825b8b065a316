"""The Tidemark adapter for dbt. It connects with PostgreSQL's protocol, and inherits what it can from dbt-postgres."""

from dbt.adapters.base import AdapterPlugin
from dbt.include import tidemark

from .connections import TidemarkCredentials
from .impl import TidemarkAdapter

Plugin = AdapterPlugin(
    adapter=TidemarkAdapter, credentials=TidemarkCredentials, include_path=tidemark.PACKAGE_PATH, dependencies=["postgres"]
)
