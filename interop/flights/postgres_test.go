package flights

import "testing"

func TestPostgreSQLsClientsQueryAndFindTheTables(t *testing.T) {
	w := newWorkspace(t)
	w.run(install.Python("postgres/tables.py"))
	w.run(install.Python("postgres/test_postgres.py"))
}
