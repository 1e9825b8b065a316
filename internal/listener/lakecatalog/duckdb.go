package lakecatalog

import (
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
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

// backdate makes the metadata look as if its latest changes were made at a time. DuckDB reads a table as of the start of its statement,
// and so would never see the round that its own load has caused. It takes the snapshot from the snapshot log, and an earlier schema if the
// last update is later. Both must have one time, or it would read null for a column that the other lacks.
// The oldest snapshot stays, since the table has nothing for earlier times.
func backdate(fields map[string]json.RawMessage, ms int64) (err error) {
	type entry struct {
		ID int64 `json:"snapshot-id"`
		Ms int64 `json:"timestamp-ms"`
	}
	var log []entry
	if err := json.Unmarshal(fields["snapshot-log"], &log); err != nil || len(log) == 0 {
		return err
	}
	var updatedMs int64
	if err := json.Unmarshal(fields["last-updated-ms"], &updatedMs); err != nil {
		return err
	}
	if later := slices.IndexFunc(log[1:], func(e entry) bool { return e.Ms > ms }); later >= 0 {
		current := entry{ID: log[len(log)-1].ID, Ms: max(ms, log[later].Ms+1)}
		log = append(log[:later+1], current)
	}
	updatedMs = max(min(updatedMs, ms), log[len(log)-1].Ms)
	fields["last-updated-ms"] = strconv.AppendInt(nil, updatedMs, 10)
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
