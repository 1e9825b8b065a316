package compat

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metastore"
	"github.com/tidemark-io/tidemark/interop/server"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// pausedView reads another view, and is paused before the last round of the release.
const pausedView = "large"

// waitingView reads orders both directly and through a chain of views that ends with the paused one. The release leaves it with an
// open request for the offsets of its next round.
const waitingView = "others"

type releasedView struct {
	name, plan, query string
	// timeZone, unless empty, is the time zone of the session which creates the view.
	timeZone string
	// outlives says that the view has rows, or totals of rows, that its source no longer has.
	outlives bool
	// rows is what the columns have in the end, as sorted CSV.
	columns, rows string
}

var viewsFrom060 = []releasedView{
	{
		name: "totals", plan: protocol.PlanAdd, query: "select city, count(*) as n, sum(total) as total, avg(total) as mean from orders group by city",
		columns: "city,n,total,mean", rows: "Bergen,2,26,13.0 Oslo,3,24,8.0",
	},
	{
		name: "null_group", plan: protocol.PlanAdd, query: "select nullif(item, 'oar') as other, count(*) as n from orders group by 1",
		columns: "n,other", rows: "1,rope 2, 2,sail",
	},
	{
		name: "pages", plan: protocol.PlanAdd, query: "select page, count(*) as n, min(ms) as low, max(ms) as high, sum(ms) as ms from clicks group by page",
		outlives: true, columns: "page,n,low,high,ms", rows: "a,3,1.5,16.0,21.5 b,3,0.5,8.0,10.5 c,1,32.0,32.0,32.0",
	},
	{
		name: "slow", plan: protocol.PlanAppend, query: "select page, (ms * 2)::int as doubled from clicks where ms > 1",
		outlives: true, columns: "page,doubled", rows: "a,3 a,32 a,8 b,16 b,4 c,64",
	},
	{
		name: "days", plan: protocol.PlanRecompute, query: "select seen::date as day, count(distinct page) as pages from clicks group by 1",
		columns: "day,pages", rows: "2026-01-02,2 2026-01-03,3",
	},
	{
		name: "best", plan: protocol.PlanRecompute, query: "select city, id from orders qualify row_number() over (partition by city order by total desc) = 1",
		columns: "city,id", rows: "Bergen,1 Oslo,4",
	},
	{
		name: "joined", plan: protocol.PlanRecompute, query: "select o.id, i.material from orders o left join items i on o.item = i.item",
		columns: "id,material", rows: "1,carbon 3,carbon 4,cloth 5,hemp 6,cloth",
	},
	{ // it has equal rows, so its key is a hash and a number
		name: "words", plan: protocol.PlanFull, query: "select city as word from orders union all select material from items",
		columns: "word", rows: "Bergen Bergen Oslo Oslo Oslo carbon cloth hemp",
	},
	{
		name: pausedView, plan: protocol.PlanRecompute, query: "select city, total from totals where total > 25",
		columns: "city,total", rows: "Bergen,26",
	},
}

var viewsFrom070 = []releasedView{
	{
		name: waitingView, plan: protocol.PlanRecompute, query: "select o.id, l.total - o.total as rest from orders o join large l on o.city = l.city",
		columns: "id,rest", rows: "1,9 6,17",
	},
	{
		name: "nested", plan: protocol.PlanRecompute,
		query:   "with o as (select id, item from orders where total > 2) select o.id, i.material from o join items i on upper(o.item) = upper(i.item)",
		columns: "id,material", rows: "1,carbon 4,cloth 5,hemp 6,cloth",
	},
	{
		name: "hours", plan: protocol.PlanRecompute, query: "select id, hour(to_timestamp(total * 3600)) as h from orders", timeZone: "Asia/Tokyo",
		columns: "id,h", rows: "1,2 3,10 4,5 5,12 6,18",
	},
}

func (u *upgrade) hasWaitingView() bool { return u.released.isAtLeast("0.7.0") }

func (u *upgrade) views() []releasedView {
	if u.released.isAtLeast("0.7.0") {
		return slices.Concat(viewsFrom060, viewsFrom070)
	}
	return viewsFrom060
}

// runningViews returns those that take part in the release's last round.
func (u *upgrade) runningViews() []releasedView {
	return slices.DeleteFunc(slices.Clone(u.views()), func(v releasedView) bool { return v.name == pausedView || v.name == waitingView })
}

const sourceFunctions = `
orders() { printf '%s\n' id,city,item,total "$@" | tidemark write orders; }
items() { printf '%s\n' item,material "$@" | tidemark write items; }
clicks() { printf '%s\n' page,ms,seen "$@" | tidemark write clicks; }
`

const sourcesOfViews = sourceFunctions + `
tidemark table create orders --schema 'id int32, city string, item string, total int32' --primary-key id --buckets 2
tidemark table create items --schema 'item string, material string' --primary-key item --buckets 1
tidemark table create clicks --schema 'page string, ms float64, seen timestamp' --buckets 1
orders 1,Bergen,oar,5 2,Bergen,rope,7 3,Oslo,oar,1 4,Oslo,sail,20 5,Bodø,rope,2
items oar,wood rope,hemp sail,cloth
clicks a,1.5,2026-01-01T10:00:00 b,2,2026-01-01T11:00:00 a,4,2026-01-02T10:00:00
`

const trimOfClicks = sourceFunctions + `
tidemark table trim clicks --before 2 --execute
clicks b,8,2026-01-02T11:00:00
`

const writesOfTheLastRound = sourceFunctions + `
orders 5,Oslo,rope,3 6,Bergen,sail,9
clicks a,16,2026-01-03T10:00:00
`

const writesAfterTheUpgrade = sourceFunctions + `
tidemark delete orders 2
orders 1,Bergen,oar,17
items oar,carbon
clicks b,0.5,2026-01-03T11:00:00 c,32,2026-01-03T12:00:00
tidemark view resume ` + pausedView

// The views and the statements share a server, because a SQL worker takes seconds to start.
func TestReleasedViewsGoOnAndStatementsGetTheSameAnswers(t *testing.T) {
	scenario{name: "views", first: "0.6.0", variants: []variant{killed}}.run(t, func(t *testing.T, u *upgrade) {
		listener, err := server.FreeAddr()
		require.NoError(t, err)
		s := u.newServer("--sql-python", sqlPython(t), "--sql-workers=2", "--postgres-listen", listener)
		u.inRelease(func() {
			u.released.start(t, s)
			u.released.script(t, s, "", queriedTables)
			u.createViews(s, listener)
			u.leaveViewsInMidRound(s, func() { u.note("answers", answers(t, s, listener, "before")) })
		})

		current.start(t, s)
		u.requireViewsGoOn(s)
		if u.released.isAtLeast("0.11.0") { // earlier ones have refused the UPDATE
			current.script(t, s, "", stockRows)
		}
		requireAnswers(t, u.noted("answers"), answers(t, s, listener, "after"))
		u.stopAndCheck(s)
	})
}

func (u *upgrade) createViews(s *server.Server, postgresAddr string) {
	t := u.t
	client := dial(t, s)
	u.released.script(t, s, "", sourcesOfViews)
	// On a busy machine a worker can take longer to start than the client waits for a plan.
	require.Equal(t, http.StatusOK, request{method: "POST", path: "/v0/sql", body: "select city, count(*) from orders group by 1"}.send(t, s).status)
	conn := connect(t, postgresAddr)
	for _, v := range u.views() {
		var err error
		if v.timeZone == "" {
			spec := protocol.ViewSpec{Name: v.name, Query: v.query, IntervalMs: 10}
			if v.outlives && u.released.isAtLeast("0.11.0") {
				spec.KeepExpired = new(true)
			}
			_, err = client.CreateView(deadline(t), spec)
		} else {
			err = conn.Exec(deadline(t), fmt.Sprintf("set time zone '%s'; create materialized view %s as %s", v.timeZone, v.name, v.query)).Close()
		}
		require.NoError(t, err, v.name)
	}
	require.NoError(t, conn.Close(deadline(t)))
	awaitViews(t, client, u.views())
	u.released.script(t, s, "", trimOfClicks)
	awaitViews(t, client, u.views())
}

// leaveViewsInMidRound calls ask, and kills the server. The rows of the views' last round are stored, but not its checkpoint.
func (u *upgrade) leaveViewsInMidRound(s *server.Server, ask func()) {
	t := u.t
	u.released.script(t, s, "", "tidemark view pause "+pausedView)
	if u.hasWaitingView() { // or it could ask for offsets in the middle of the writes, and the repeated round would return to those
		u.released.script(t, s, "", "tidemark view pause "+waitingView)
	}
	ask()

	before, err := metastore.InspectRunning(deadline(t), s.DataDir())
	require.NoError(t, err)
	u.released.script(t, s, "", writesOfTheLastRound)
	times, err := json.Marshal(awaitViews(t, dial(t, s), u.runningViews()))
	require.NoError(t, err)
	u.note("rounds", string(times))
	if u.hasWaitingView() {
		u.released.script(t, s, "", "tidemark view resume "+waitingView)
		awaitNewRequest(t, s, before.State)
	}
	u.note("rows", u.released.script(t, s, "", u.readsOfViews()))
	require.NoError(t, s.Kill())
	restoreCheckpoints(t, s, before.State)
}

// awaitNewRequest returns once the metadata has a request of the waiting view that it lacked before.
func awaitNewRequest(t *testing.T, s *server.Server, before *meta.State) {
	table, err := dial(t, s).DescribeTable(deadline(t), waitingView)
	require.NoError(t, err)
	key := fmt.Sprint("view-requests/", table.ID)
	former, _ := before.Get(key)
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		now, err := metastore.InspectRunning(t.Context(), s.DataDir())
		require.NoError(c, err)
		latest, _ := now.State.Get(key)
		require.Greater(c, latest.Version, former.Version)
	}, 2*time.Minute, 50*time.Millisecond)
}

// restoreCheckpoints takes back the last step of a round, since no kill can be timed to fall just before it.
func restoreCheckpoints(t *testing.T, s *server.Server, before *meta.State) {
	withMetadata(t, s, func(log *meta.Log) {
		for key := range log.View().List("views/") {
			checkpoint, exists := before.Get(key)
			require.True(t, exists, key)
			_, err := log.Do(deadline(t), meta.PutKv{Key: key, Value: checkpoint.Value})
			require.NoError(t, err)
		}
	})
}

func (u *upgrade) requireViewsGoOn(s *server.Server) {
	t := u.t
	client := dial(t, s)
	var lastRounds map[string]int64
	require.NoError(t, json.Unmarshal([]byte(u.noted("rounds")), &lastRounds))
	paused, err := client.DescribeView(deadline(t), pausedView)
	require.NoError(t, err)
	require.Equal(t, protocol.ViewPaused, paused.State)
	for name, ms := range awaitViews(t, client, u.runningViews()) {
		require.NotEqual(t, lastRounds[name], ms, "%s repeats its last round", name)
	}
	require.Equal(t, u.noted("rows"), u.client.script(t, s, "", u.readsOfViews()), "and that changes nothing")
	require.Equal(t, "word", strings.Fields(current.script(t, s, "", "tidemark sql 'select * from words' --format csv"))[0], "its key is hidden")

	u.client.script(t, s, "", writesAfterTheUpgrade)
	awaitViews(t, client, u.views())
	for _, v := range u.views() {
		rows := current.script(t, s, "", "tidemark read "+v.name+" --format csv --columns "+v.columns)
		assert.ElementsMatch(t, strings.Fields(v.rows), strings.Fields(rows)[1:], v.name)
		if v.outlives {
			_, err := client.AlterView(deadline(t), protocol.AlterView{Named: protocol.Named{Name: v.name}, Rebuild: true})
			assert.ErrorContains(t, err, "--allow-loss", v.name)
			continue
		}
		verified, err := client.VerifyView(deadline(t), v.name)
		require.NoError(t, err, v.name)
		assert.Equal(t, protocol.ViewVerification{Rows: int64(len(strings.Fields(v.rows)))}, *verified, v.name)
	}
}

// awaitViews returns the time of the last round of each view, once it has all rows.
func awaitViews(t *testing.T, client *tableclient.Client, views []releasedView) map[string]int64 {
	t.Helper()
	times := map[string]int64{}
	for _, v := range views {
		view, err := client.AwaitView(deadline(t), v.name)
		require.NoError(t, err, v.name)
		require.Equal(t, v.plan, view.Plan.Kind, v.name)
		require.NotEqual(t, protocol.ViewPaused, view.State, v.name)
		times[v.name] = view.RoundMs
	}
	return times
}

// readsOfViews prints all columns, also those for keys and rounds, and the offsets, which would show a row that is written again.
func (u *upgrade) readsOfViews() string {
	var script strings.Builder
	for _, v := range u.views() {
		fmt.Fprintf(&script, "tidemark read %[1]s --format jsonl | LC_ALL=C sort\ntidemark table offsets %[1]s\n", v.name)
	}
	return script.String()
}
