package ingest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/tidemark-io/tidemark/internal/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/placement/jobapi"
	"github.com/tidemark-io/tidemark/internal/placement/supervisor"
	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/table/textnumbers"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/partition"
)

// feed tells the readers of a table about one of its ingestions.
type feed struct {
	service *Service
	def     *definition
	table   *tablecatalog.Table
	// These are as the metadata has them.
	saved        progress
	hasOwner     bool
	pausedMirror string

	explained atomic.Pointer[explainedMisfits]
}

// explainedMisfits saves finding the columns of the same misfits for each read.
type explainedMisfits struct {
	first    *convert.Misfits // identifies a list, since that is never changed in place
	problems []tableservice.Problem
}

// Feeds implements [tableservice.Feeder].
func (s *Service) Feeds(view *meta.State, t *tablecatalog.Table) (feeds []tableservice.Feed) {
	x := s.index()
	for _, d := range x.byTable[t.Name] {
		f := &feed{service: s, def: d, table: t, hasOwner: s.o.Owner(view, d.Name) != supervisor.NoOwner, pausedMirror: pausedMirror(view, d)}
		// A pattern can have thousands of members, and decoding each progress would slow reads.
		if stored, _ := view.Get(d.progressKey()); bytes.Contains(stored.Value, []byte(`"failure"`)) || bytes.Contains(stored.Value, []byte(`"misfits"`)) {
			f.saved, _ = loadProgress(view, d) // its worker reports the error
		}
		sources := map[string][]string{}
		for _, name := range x.sourceTables(d) {
			sources[name] = nil
		}
		feeds = append(feeds, tableservice.Feed{Sources: sources, Problems: f.problems, Lag: f.lag})
	}
	return feeds
}

// sourceTables returns the table whose changelog a definition reads, if it reads one.
func (x definitionIndex) sourceTables(d *definition) []string {
	if !x.isChangelog(d.Topic) {
		return nil
	}
	return []string{d.Topic}
}

// pausedMirror returns the name of the mirror that should be copying a definition's topic, if that is paused.
func pausedMirror(view *meta.State, d *definition) string {
	topic, err := mirrorstate.GetTopic(view, d.Topic)
	if err != nil || topic == nil || topic.ID != d.TopicID || topic.State != partition.Mirroring {
		return ""
	}
	if m, err := mirrorstate.GetMirror(view, topic.Mirror); err != nil || m == nil || (!m.Paused && len(topic.Paused) == 0) {
		return ""
	}
	return topic.Mirror
}

func (f *feed) lag(ctx context.Context) jobapi.Lag {
	return f.service.measure(ctx, f.def).Lag
}

func (f *feed) problems(context.Context) []tableservice.Problem {
	d := f.def
	isFailing := f.saved.Failure != "" && f.saved.Failed == d.Version && !f.saved.Rebuilding
	misfits := f.saved.Misfits
	if w, found := f.service.workers.Get(d.Name); found && w.def.Version == d.Version {
		if own, loaded := w.tracker.misfits(); loaded {
			misfits = own
		}
		isFailing = slices.ContainsFunc(w.job.Failures(), func(f supervisor.Failure) bool { return !errors.Is(f.Err, errRebuilding) })
	}
	problems := f.explainMisfits(misfits)
	const format = "table %q may be out of date, because %s %q is %s; see 'tidemark %s describe %[3]s'"
	var p tableservice.Problem
	switch {
	case d.Paused:
		p = tableservice.Problem{Message: fmt.Sprintf(format, f.table.Name, "its ingestion", d.Name, "paused", "ingest"), MayKnow: f.isVisible}
	case isFailing || !f.hasOwner || len(d.Lost) > 0:
		p = tableservice.Problem{Message: fmt.Sprintf(format, f.table.Name, "its ingestion", d.Name, "failing", "ingest"), MayKnow: f.isVisible}
	case f.pausedMirror != "":
		p = tableservice.Problem{Message: fmt.Sprintf(format, f.table.Name, "the mirror", f.pausedMirror, "paused", "mirror"), MayKnow: mayDescribeCluster}
	default:
		return problems
	}
	return append([]tableservice.Problem{p}, problems...)
}

func (f *feed) isVisible(ctx context.Context) bool { return f.service.isVisible(ctx, f.def) }

func mayDescribeCluster(ctx context.Context) bool {
	return auth.Allowed(ctx, auth.Describe, auth.Cluster())
}

func (f *feed) explainMisfits(misfits []convert.Misfits) (problems []tableservice.Problem) {
	if len(misfits) == 0 {
		return nil
	}
	if known := f.explained.Load(); known != nil && known.first == &misfits[0] {
		return known.problems
	}
	for _, m := range misfits {
		if column := columnOf(f.table, m.MisfitField); column != "" {
			message := fmt.Sprintf("column %q of table %q lacks values that did not fit its type; they are in the column _rest", column, f.table.Name)
			problems = append(problems, tableservice.Problem{Message: message, Column: column})
		}
	}
	f.explained.Store(&explainedMisfits{first: &misfits[0], problems: problems})
	return problems
}

// columnOf returns the column that lacks a field's misfits, or "". It also looks at earlier versions of the schema, since an alteration
// leaves values in the rest. Only a rebuild moves them, and that begins new versions.
func columnOf(t *tablecatalog.Table, m convert.MisfitField) string {
	newest := t.Newest()
	for _, version := range slices.Backward(t.Versions) {
		at := m.MakeText(version.Schema.Fields())
		if at < 0 {
			continue
		}
		if now := slices.Index(newest.Fields, version.Fields[at]); now >= 0 {
			return newest.Schema.Field(now).Name
		}
	}
	return ""
}

// textWarning names the columns of a definition's table that keep or compare numbers as text.
func (s *Service) textWarning(d *definition) string {
	t := s.tableOf(d)
	if t == nil {
		return ""
	}
	return strings.Join(append(textnumbers.InMergeRule(t.Options, t.Newest().Schema), textnumbers.InVersions(t.Versions)...), "; ")
}
