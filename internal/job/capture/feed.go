package capture

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Feeds implements [tableservice.Feeder]. The source does not tell how many rows are on their way, so the lag is a time.
func (s *Service) Feeds(view *meta.State, t *tablecatalog.Table) []tableservice.Feed {
	if !t.Keyed() {
		return nil
	}
	name, err := s.FillerOf(t)
	if name == "" || err != nil { // a capture that cannot be read is failing in the list of jobs
		return nil
	}
	d, err := loadDefinition(view, name)
	if err != nil {
		return nil
	}
	c, err := s.summary(view, d)
	if err != nil {
		return nil
	}
	var state tableState
	if _, err := jobrecord.Read(view, tablesPrefix(name)+t.Name, &state); err != nil {
		return nil
	}
	var reported status
	if _, err := jobrecord.Read(view, statusKey(name), &reported); err != nil {
		return nil
	}
	described := state.describe()
	problemsNow := func(context.Context) []tableservice.Problem {
		return problemsOf(c, described, reported.NeedsPerson && reported.Generation == d.Generation, time.Now())
	}
	lag := func(ctx context.Context) (lag jobapi.Lag) {
		if len(problemsNow(ctx)) == 0 {
			lag.Records = new(int64(0))
		}
		if c.CommittedMs != 0 {
			lag.Ms = new(max(time.Now().UnixMilli()-c.CommittedMs, 0))
		}
		return lag
	}
	var columns tableservice.FedColumns
	columns.TextTypes = state.live().Shape.textTypes()
	columns.Unscaled = state.live().Shape.unscaledColumns()
	columns.Hidden = state.live().Shape.addedKeyColumns()
	return []tableservice.Feed{{Problems: problemsNow, Lag: lag, Columns: columns, IsCapture: true}}
}

// addedKeyColumns names the columns that the capture adds to tell rows apart. The source's * does not have them.
func (s *shape) addedKeyColumns() (names []string) {
	if s == nil {
		return nil
	}
	for _, c := range s.Source.Columns {
		if c.Number < 0 {
			names = append(names, c.Name)
		}
	}
	return names
}

// problemsOf is told whether a failure of the capture needs a person.
func problemsOf(c *protocol.Capture, t protocol.CapturedTable, needsPerson bool, now time.Time) (problems []tableservice.Problem) {
	add := func(state string, refusesReads bool) {
		p := problemOf(c.Name, t.Name, state)
		if refusesReads && c.State != protocol.CapturePaused {
			p.Pause = "tidemark capture pause " + c.Name
		}
		problems = append(problems, p)
	}
	needsPerson = needsPerson && t.State != protocol.TableRemoved
	switch {
	case c.State == protocol.CapturePaused, c.State == protocol.CaptureFailing:
		add("may be out of date, because its capture is "+c.State+describeAge(c, now), needsPerson)
	case c.State == protocol.CaptureStarting && c.Reason != "":
		add("may be out of date, because its capture has not begun to follow the source"+describeAge(c, now), needsPerson)
	}
	switch {
	case t.State == protocol.TableStopped:
		add("is stopped in its capture, so it lacks the source's later transactions", true)
	case t.State == protocol.TableCopying:
		add("is still being copied by its capture, so it lacks rows", true)
	case t.State != protocol.TableFollowing:
		problems = append(problems, outOfStep(c.Name, t.Name))
	case differs(t.Verification):
		add("differed from its source when it was last verified", true)
	}
	return problems
}

// describeAge continues a warning. It counts whole minutes, so that clients which hide repeated warnings do not show each.
func describeAge(c *protocol.Capture, now time.Time) string {
	if c.CommittedMs == 0 {
		return ""
	}
	committed := time.UnixMilli(c.CommittedMs)
	age := "less than a minute"
	if since := now.Sub(committed).Truncate(time.Minute); since > 0 {
		age = strings.TrimSuffix(since.String(), "0s")
	}
	return fmt.Sprintf("; the capture has its source's changes up to %s, %s ago", committed.UTC().Format(time.RFC3339), age)
}

func outOfStep(capture, table string) tableservice.Problem {
	return problemOf(capture, table, "is being copied, rebuilt or repaired by its capture, so a query may see only a part of a transaction")
}

func problemOf(capture, table, state string) tableservice.Problem {
	return tableservice.Problem{
		Message: fmt.Sprintf("table %q %s; see 'tidemark capture describe %s'", table, state, capture),
		MayKnow: func(ctx context.Context) bool { return auth.Allowed(ctx, auth.Describe, auth.Cluster()) },
	}
}
