package lakecatalog

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/job/lake/lakeaws"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
)

const orders = "GET /namespaces/shop/tables/orders"

// committingTables has one table, which gets a new metadata file when it is refreshed with rows pending.
type committingTables struct {
	fixedTables
	location string
	pending  bool
	reads    int
	// splitFor is the number of refreshes until the table has no part of a statement.
	splitFor int
}

func (c *committingTables) Find(name string) (lakestate.Table, error) {
	return lakestate.Table{Name: name, Location: c.location, Root: "s3://b/orders", MaySplitLoad: c.splitFor > 0}, nil
}

func (c *committingTables) Metadata(context.Context, lakestate.Table) ([]byte, error) {
	c.reads++
	return []byte(`{"last-updated-ms":5,"snapshot-log":[{"snapshot-id":1,"timestamp-ms":5}],"snapshots":[{"snapshot-id":1},{"snapshot-id":9007199254740993}]}`), nil
}

func (c *committingTables) options() Options {
	return Options{Tables: c, Refresh: func(context.Context, string) error {
		if c.pending {
			c.location += "next"
		}
		c.pending = false
		return nil
	}}
}

func TestALoadCommitsFirstAndIsNotSentAgainWhileNothingChanges(t *testing.T) {
	source := &committingTables{pending: true}
	first := serve(source.options(), nil, orders)
	require.Contains(t, first.Body.String(), `"metadata-location":"next"`)
	tag := first.Header().Get("ETag")

	again := serve(source.options(), nil, orders, "If-None-Match", `"other", W/`+tag)
	require.Equal(t, http.StatusNotModified, again.Code)
	require.Equal(t, tag, again.Header().Get("ETag"))
	require.Equal(t, 1, source.reads)
	require.Equal(t, http.StatusOK, serve(source.options(), nil, orders+"?snapshots=refs", "If-None-Match", tag).Code)

	source.pending = true
	require.Contains(t, serve(source.options(), nil, orders, "If-None-Match", tag).Body.String(), `"nextnext"`)
}

func TestALoadIsNotAnsweredWithAPartOfAStatement(t *testing.T) {
	source := &committingTables{splitFor: 3}
	var failure error
	options := Options{Tables: source, Refresh: func(context.Context, string) error {
		source.splitFor--
		source.location += "x"
		return failure
	}}
	require.Contains(t, serve(options, nil, orders).Body.String(), `"metadata-location":"xxx"`)
	source.splitFor = 3
	failure = context.DeadlineExceeded
	require.Equal(t, http.StatusServiceUnavailable, serve(options, nil, orders).Code)
}

func TestSnapshotsRefsLeavesOutAllButTheCurrentSnapshot(t *testing.T) {
	options := (&committingTables{}).options()
	require.Contains(t, serve(options, nil, orders+"?snapshots=refs").Body.String(), `{"last-updated-ms":5,"snapshot-log":[{"snapshot-id":1,"timestamp-ms":5}],"snapshots":[{"snapshot-id":9007199254740993}]}`)
	require.Contains(t, serve(options, nil, orders+"?snapshots=all").Body.String(), `{"snapshot-id":1}`)
	require.Equal(t, http.StatusBadRequest, serve(options, nil, orders+"?snapshots=some").Code)
}

func TestOnlyDuckDBIsToldOfASnapshotThatStandsForTheExpiredOnes(t *testing.T) {
	options := (&committingTables{}).options()
	require.NotContains(t, serve(options, nil, orders, "User-Agent", "PyIceberg/0.12.0").Body.String(), expiredList)
	body := serve(options, nil, orders, "User-Agent", "duckdb/v1.5.5(linux_amd64)").Body.String()
	require.Contains(t, body, `"snapshot-log":[{"snapshot-id":1,"timestamp-ms":1},{"snapshot-id":1,"timestamp-ms":5}],"snapshots":[{"manifest-list":"s3://b/orders/metadata/`+expiredList)
	require.Contains(t, body, `{"snapshot-id":9007199254740993}]`)
}

func TestDuckDBFindsTheSnapshotsOfTheLastSecondsBeforeItsStatement(t *testing.T) {
	const metadata = `{"last-updated-ms":21600,"snapshots":[],"snapshot-log":[{"snapshot-id":2,"timestamp-ms":500},{"snapshot-id":3,"timestamp-ms":700},
		{"snapshot-id":4,"timestamp-ms":9000},{"snapshot-id":9007199254740993,"timestamp-ms":21500}]}`
	// It returns the times of the snapshot log, and then that of the last update.
	logOf := func(table lakestate.Table, arrived time.Time) (times []int64) {
		text, err := forDuckDB([]byte(metadata), table, arrived)
		require.NoError(t, err)
		require.Contains(t, string(text), "9007199254740993")
		var parsed struct {
			UpdatedMs int64 `json:"last-updated-ms"`
			Log       []struct {
				Ms int64 `json:"timestamp-ms"`
			} `json:"snapshot-log"`
		}
		require.NoError(t, json.Unmarshal(text, &parsed))
		for _, entry := range parsed.Log[1:] {
			times = append(times, entry.Ms)
		}
		return append(times, parsed.UpdatedMs)
	}
	require.Equal(t, []int64{500, 700, 1000, 1000}, logOf(lakestate.Table{}, time.UnixMilli(1000).Add(statementAge)))
	require.Equal(t, []int64{500, 501, 501}, logOf(lakestate.Table{}, time.UnixMilli(0).Add(statementAge)))
	require.Equal(t, []int64{500, 700, 9000, 21500, 21550}, logOf(lakestate.Table{}, time.UnixMilli(21550).Add(statementAge)))
	require.Equal(t, []int64{500, 700, 9000, 21500, 21600}, logOf(lakestate.Table{HasStaleReads: true}, time.UnixMilli(21000)))
}

func TestALoadThatWaitsTooLongIsRefusedAndCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var counted []bool
		options := Options{Tables: fixedTables{}, CountLoad: func(late bool) { counted = append(counted, late) }}
		require.Equal(t, http.StatusOK, serve(options, nil, orders).Code)
		options.Refresh = func(ctx context.Context, _ string) error {
			<-ctx.Done()
			return ctx.Err()
		}
		late := serve(options, nil, orders)
		require.Equal(t, http.StatusServiceUnavailable, late.Code)
		require.NotEmpty(t, late.Header().Get("Retry-After"))
		require.Contains(t, late.Body.String(), "--lake-stale-reads")
		require.Equal(t, []bool{false, true}, counted)
	})
}

// vendor records the grants that it was asked for.
type vendor struct {
	grants []string
	err    error
}

func (v *vendor) ReadOnly(_ context.Context, root, principal string) (lakeaws.Credentials, error) {
	v.grants = append(v.grants, principal+" "+root)
	return lakeaws.Credentials{SessionToken: "the-token"}, v.err
}

var delegation = []string{"X-Iceberg-Access-Delegation", "remote-signing, vended-credentials"}

func TestOnlyACallerThatMayReadCausesACommitOrGetsCredentials(t *testing.T) {
	v := &vendor{}
	options := Options{Tables: fixedTables{}, Vendor: v, Refresh: func(context.Context, string) error {
		t.Error("the table was refreshed")
		return nil
	}}
	for _, request := range []string{"GET /namespaces/shop/tables/items", "GET /namespaces/shop/tables/items/credentials"} {
		require.Equal(t, http.StatusForbidden, serve(options, ann(), request, delegation...).Code)
	}
	require.Equal(t, http.StatusNoContent, serve(options, ann(), "HEAD /namespaces/shop/tables/orders", delegation...).Code)
	require.Empty(t, v.grants)
}

func TestCredentialsAreVendedOnRequestForTheTableAlone(t *testing.T) {
	v := &vendor{}
	options := (&committingTables{}).options()
	options.Vendor = v
	options.StoreURL = "s3://b?endpoint=http://store:8333"
	plain := serve(options, ann(), orders)
	require.NotContains(t, plain.Body.String(), "the-token")

	vended := serve(options, ann(), orders, append(delegation, "If-None-Match", plain.Header().Get("ETag"))...)
	require.Contains(t, vended.Body.String(), `"s3.session-token":"the-token"`)
	require.Contains(t, vended.Body.String(), `"s3.endpoint":"http://store:8333/"`)
	require.Empty(t, vended.Header().Get("ETag"))
	require.Contains(t, serve(options, ann(), orders+"/credentials").Body.String(), `"prefix":"s3://b/orders"`)
	require.Equal(t, []string{"User:ann s3://b/orders", "User:ann s3://b/orders"}, v.grants)

	for status, err := range map[int]error{http.StatusForbidden: lakeaws.ErrRefused, http.StatusServiceUnavailable: errors.New("no answer")} {
		v.err = err
		failed := serve(options, ann(), orders, delegation...)
		require.Equal(t, status, failed.Code)
		require.Contains(t, failed.Body.String(), err.Error())
	}
}

func TestJavaClientsThatCannotRenewCredentialsAreNotToldTo(t *testing.T) {
	options := Options{Tables: fixedTables{}, Vendor: &vendor{}}
	for _, c := range []struct {
		client, login string
		renews        bool
	}{
		{"Apache Iceberg 1.7.1 (commit 0)", "", false},
		{"Apache Iceberg 1.8.1 (commit 0)", "Bearer x", false},
		{"Apache Iceberg 1.8.1 (commit 0)", "", true},
		{"Apache Iceberg 1.10.0 (commit 0)", "Bearer x", true},
		{"", "Bearer x", true},
	} {
		body := serve(options, ann(), orders, append(delegation, "X-Client-Version", c.client, "Authorization", c.login)...).Body.String()
		require.Contains(t, body, "the-token")
		require.Equal(t, c.renews, strings.Contains(body, "client.refresh-credentials-endpoint"), c)
	}
}
