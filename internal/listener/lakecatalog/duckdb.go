package lakecatalog

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
)

// expiredList is the name of a manifest list that does not exist. DuckDB's error shows it.
const expiredList = "no-snapshot-is-kept-for-that-time"

// statementAge is how long before its load DuckDB's statement may have begun, as when it has waited for another table.
const statementAge = refreshTimeout + 5*time.Second

func isDuckDB(r *http.Request) bool { return strings.HasPrefix(r.UserAgent(), "duckdb/") }

// forDuckDB adapts the metadata of a load that has arrived at a time.
func forDuckDB(metadata []byte, t lakestate.Table, arrived time.Time) ([]byte, error) {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(metadata, &fields); err != nil {
		return nil, err
	}
	if !t.HasStaleReads {
		if err := backdate(fields, arrived.Add(-statementAge).UnixMilli()); err != nil {
			return nil, err
		}
	}
	if err := addExpiredSnapshot(fields, t.Root); err != nil {
		return nil, err
	}
	return json.Marshal(fields)
}

// backdate moves the later entries of the snapshot log back to a time, and keeps their order. DuckDB reads the snapshot that this log has
// for the start of its statement, and so would never see the one that its own load has caused. The oldest entry stays, since the table
// has nothing for earlier times.
func backdate(fields map[string]json.RawMessage, ms int64) (err error) {
	var log []struct {
		ID int64 `json:"snapshot-id"`
		Ms int64 `json:"timestamp-ms"`
	}
	if err := json.Unmarshal(fields["snapshot-log"], &log); err != nil {
		return err
	}
	for i := 1; i < len(log); i++ {
		log[i].Ms = max(min(log[i].Ms, ms), log[i-1].Ms+1)
	}
	fields["snapshot-log"], err = json.Marshal(log)
	return err
}

// addExpiredSnapshot adds one from 1970 that cannot be read, to the table whose files are below root. DuckDB answers a query as of a time
// before the oldest snapshot with no rows, where other engines fail. That is wrong once snapshots have expired, or after a rebuild.
func addExpiredSnapshot(fields map[string]json.RawMessage, root string) error {
	const id = 1 // the others are random
	for name, first := range map[string]object{
		"snapshot-log": {"snapshot-id": id, "timestamp-ms": 1},
		"snapshots": {
			"snapshot-id": id, "timestamp-ms": 1, "sequence-number": 0, "schema-id": fields["current-schema-id"],
			"manifest-list": root + "/metadata/" + expiredList, "summary": object{"operation": "append"},
		},
	} {
		var list []json.RawMessage
		if err := json.Unmarshal(fields[name], &list); err != nil {
			return err
		}
		added, err := json.Marshal(first)
		if err != nil {
			return err
		}
		if fields[name], err = json.Marshal(slices.Insert(list, 0, added)); err != nil {
			return err
		}
	}
	return nil
}
