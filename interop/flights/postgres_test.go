package flights

import "testing"

func TestPostgreSQLsClientsQueryAndFindTheTables(t *testing.T) {
	w := newWorkspace(t)
	w.run(install.Python("postgres_tables.py"))
	w.run(install.Python("test_postgres.py"))
}
