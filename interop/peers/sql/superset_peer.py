"""Connects Superset to the Flight address or PostgreSQL URL in the argument, browses the table shop.kinds, draws a chart of it and uses SQL Lab.

Superset runs in this process, without a listener. Its only call home is an image in its pages, and none is loaded.
"""

import os
import sys
from pathlib import Path
from typing import Any

HOME = Path.cwd()
CONFIG = f"""
SECRET_KEY = "{"only for this test " * 3}"
SQLALCHEMY_DATABASE_URI = "sqlite:///{HOME}/superset.db"
WTF_CSRF_ENABLED = False
TALISMAN_ENABLED = False
RATELIMIT_ENABLED = False
LOG_LEVEL = "WARNING"
"""


def start() -> Any:
    """Returns the test client of a new Superset, logged in as its administrator."""
    (HOME / "config.py").write_text(CONFIG, encoding="utf-8")
    os.environ.update(SUPERSET_HOME=str(HOME), SUPERSET_CONFIG_PATH=str(HOME / "config.py"), SCARF_ANALYTICS="false")
    from flask_appbuilder import Model
    from superset import appbuilder, db, security_manager
    from superset.app import create_app

    app = create_app()
    with app.app_context():
        Model.metadata.create_all(db.engine)  # much faster than the migrations
        appbuilder.add_permissions(update_perms=True)
        security_manager.sync_role_definitions()
        security_manager.add_user("admin", "A", "A", "admin@example.com", security_manager.find_role("Admin"), "admin")
        db.session.commit()
    client = app.test_client()
    login = client.post("/api/v1/security/login", json={"username": "admin", "password": "admin", "provider": "db"})
    client.environ_base["HTTP_AUTHORIZATION"] = "Bearer " + login.json["access_token"]
    return client


def main(address: str) -> None:
    client = start()

    def call(path: str, body: dict[str, Any] | None = None) -> Any:
        response = client.open("/api/v1/" + path, method="POST" if body else "GET", json=body)
        assert response.status_code in (200, 201), (path, response.text)
        return response.json

    uri = address if "://" in address else f"datafusion://{address}?insecure=true"
    connection = {"database_name": "Tidemark", "sqlalchemy_uri": uri}
    call("database/test_connection/", connection)
    database = call("database/", connection)["id"]
    assert "shop" in call(f"database/{database}/schemas/")["result"]
    tables = call(f"database/{database}/tables/?q=(schema_name:shop)")["result"]
    assert {table["value"] for table in tables} - {"orders", "lines"} == {"kinds"}, tables  # postgres/tables.py adds those

    dataset = call("dataset/", {"database": database, "schema": "shop", "table_name": "kinds"})["id"]
    columns = {column["column_name"]: column for column in call(f"dataset/{dataset}")["result"]["columns"]}
    assert (columns["id"]["type"], columns["at"]["is_dttm"]) == ("BIGINT", True), columns

    total = {"expressionType": "SIMPLE", "aggregate": "SUM", "column": {"column_name": "u8"}, "label": "total"}
    query = {
        "columns": ["name"],
        "metrics": [total],
        "filters": [{"col": "name", "op": "IN", "val": ["a", "it's"]}],
        "orderby": [[total, False]],
        "row_limit": 100,
    }
    (chart,) = call("chart/data", {"datasource": {"id": dataset, "type": "table"}, "queries": [query]})["result"]
    got = [(row["name"], float(row["total"])) for row in chart["data"]]
    assert got == [("a", 200), ("it's", 1)], chart

    statement = "select a.id, count(*) as smaller from shop.kinds a join shop.kinds b on b.id < a.id group by 1 order by 1"
    rows = call("sqllab/execute/", {"database_id": database, "sql": statement, "runAsync": False})["data"]
    assert rows == [{"id": 2, "smaller": 1}, {"id": 3, "smaller": 2}], rows


if __name__ == "__main__":
    main(sys.argv[1])
