package lakecatalog

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// refreshTimeout is how long a load waits for the rows that the lake lacks.
const refreshTimeout = 15 * time.Second

// authorizedName returns the table of a request. It is called before the lookup, so that a refusal does not tell whether the
// table exists.
func authorizedName(r *http.Request, operation auth.Operation) (string, error) {
	name := r.PathValue("namespace") + "." + r.PathValue("table")
	return name, auth.Authorize(r.Context(), operation, auth.Topic(name))
}

func (c catalog) tableExists(r *http.Request) (any, error) {
	name, err := authorizedName(r, auth.Describe)
	if err != nil {
		return nil, err
	}
	_, err = c.o.Tables.Find(name)
	return nil, err
}

func (c catalog) loadTable(r *http.Request) (any, error) {
	if r.Method == http.MethodHead {
		return c.tableExists(r)
	}
	name, err := authorizedName(r, auth.Read)
	if err != nil {
		return nil, err
	}
	snapshots := r.URL.Query().Get("snapshots")
	if snapshots != "" && snapshots != "all" && snapshots != "refs" {
		return nil, fmt.Errorf("%w: snapshots is all or refs", errBadRequest)
	}
	refsOnly := snapshots == "refs"
	arrived := c.o.Now()
	t, outdated, err := c.findRefreshed(r.Context(), name)
	if err != nil {
		return nil, err
	}
	c.o.CountLoad(outdated != nil)
	if outdated != nil {
		return nil, outdated
	}
	result := response{header: http.Header{}}
	body := object{"metadata-location": t.Location, "config": object{}}
	if c.delegates(r) { // without an ETag, by which an engine would keep credentials that have expired
		if err := c.addCredentials(r, body, t); err != nil {
			return nil, err
		}
	} else {
		tag := fmt.Sprintf(`"%016x"`, xxhash.Sum64String(fmt.Sprint(t.Location, refsOnly))) // a metadata file never changes
		result.header.Set("ETag", tag)
		if hasTag(r, tag) {
			return result, nil
		}
	}
	body["metadata"], err = c.metadata(r, t, refsOnly, arrived)
	result.body = body
	return result, err
}

// findRefreshed returns a version of a table that has no part of a SQL statement. outdated is set if there is none in time.
func (c catalog) findRefreshed(ctx context.Context, name string) (t lakestate.Table, outdated, err error) {
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	for {
		outdated = c.refresh(ctx, name)
		t, err = c.o.Tables.Find(name)
		if err != nil || outdated != nil || t.HasStaleReads || !t.MaySplitLoad {
			return t, outdated, err
		}
	}
}

// refresh fails unless the lake has all that was acknowledged before the load.
func (c catalog) refresh(ctx context.Context, name string) error {
	err := ctx.Err()
	if err == nil {
		err = c.o.Refresh(ctx, name)
	}
	const remedy = "To give engines the last snapshot instead, run 'tidemark table alter %[1]s --lake-stale-reads'"
	switch {
	case err == nil:
		return nil
	case flightrpc.HasReason(err, flightrpc.ReasonOutdated):
		return fmt.Errorf("%[2]v. "+remedy, name, err)
	}
	// The cause may name objects of the store, which the table's status shows.
	return fmt.Errorf("the lake of table %[1]q is behind, and cannot catch up at the moment; try again, or see 'tidemark table describe %[1]s'. "+remedy, name)
}

func hasTag(r *http.Request, tag string) bool {
	for _, known := range headerList(r, "If-None-Match") {
		if known == "*" || strings.TrimPrefix(known, "W/") == tag {
			return true
		}
	}
	return false
}

// headerList returns the comma-separated items of a header.
func headerList(r *http.Request, name string) (items []string) {
	for item := range strings.SplitSeq(strings.Join(r.Header.Values(name), ","), ",") {
		items = append(items, strings.TrimSpace(item))
	}
	return items
}

func (c catalog) metadata(r *http.Request, t lakestate.Table, refsOnly bool, arrived time.Time) (json.RawMessage, error) {
	text, err := c.o.Tables.Metadata(r.Context(), t)
	if err != nil {
		return nil, fmt.Errorf("reading the metadata of %s: %w", t.Name, err)
	}
	if refsOnly {
		text, err = withCurrentSnapshotOnly(text)
	}
	if err == nil && isDuckDB(r) {
		text, err = forDuckDB(text, t, arrived)
	}
	if err != nil || !json.Valid(text) {
		return nil, fmt.Errorf("%s is damaged", t.Location)
	}
	return text, nil
}

// withCurrentSnapshotOnly drops the snapshots that no branch or tag names. The only branch is main, whose snapshot is the last.
// The snapshot log stays whole: Java's client travels in time by it, and loads only the snapshots again.
func withCurrentSnapshotOnly(metadata []byte) ([]byte, error) {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(metadata, &fields); err != nil {
		return nil, err
	}
	var snapshots []json.RawMessage
	if err := json.Unmarshal(fields["snapshots"], &snapshots); err != nil {
		return nil, err
	}
	current, err := json.Marshal(snapshots[max(len(snapshots)-1, 0):])
	if err != nil {
		return nil, err
	}
	fields["snapshots"] = current
	return json.Marshal(fields)
}
