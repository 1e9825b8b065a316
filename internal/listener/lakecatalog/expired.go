package lakecatalog

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
)

// DuckDB answers a query as of a time before a table's oldest snapshot with no rows, where other engines fail. That is wrong once snapshots
// have expired, or a rebuild has replaced the table. So it is told of one more snapshot, from 1970, whose manifest list does not exist.

// expiredList is the name of that file, which DuckDB's error shows.
const expiredList = "no-snapshot-is-kept-for-that-time"

func needsExpiredSnapshot(r *http.Request) bool { return strings.HasPrefix(r.UserAgent(), "duckdb/") }

// withExpiredSnapshot adds the snapshot to the metadata of the table whose files are below root.
func withExpiredSnapshot(metadata []byte, root string) ([]byte, error) {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(metadata, &fields); err != nil {
		return nil, err
	}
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
			return nil, err
		}
		added, err := json.Marshal(first)
		if err != nil {
			return nil, err
		}
		if fields[name], err = json.Marshal(slices.Insert(list, 0, added)); err != nil {
			return nil, err
		}
	}
	return json.Marshal(fields)
}
