package ingest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/format/table/textnumbers"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Reads tells those who read a table what its ingestions have not stored.
type Reads struct {
	o           *Options
	definitions *definitions
	progresses  *progresses
	host        *Host
	searches    *restSearches
}

// feed tells the readers of a table about one of its ingestions.
type feed struct {
	reads *Reads
	def   *definition
	table *tablecatalog.Table
	// These are as the metadata has them at index.
	index        uint64
	saved        progress
	hasOwner     bool
	pausedMirror string

	explained atomic.Pointer[explainedMisfits]
}

// explainedMisfits saves finding the columns of the same misfits for each read.
type explainedMisfits struct {
	first    *convert.Misfits // identifies a list, since that is never changed in place
	byColumn map[int32]int64
}

// Close ends the searches of the column _rest that reads have started, and waits for them.
func (rd *Reads) Close(context.Context) error {
	rd.searches.close()
	return nil
}

// Feeds implements [tableservice.Feeder].
func (rd *Reads) Feeds(view *meta.State, t *tablecatalog.Table) (feeds []tableservice.Feed) {
	x := rd.definitions.index()
	var all []*feed
	for _, d := range x.byTable[t.Name] {
		f := &feed{reads: rd, def: d, table: t, hasOwner: rd.o.Owner(view, d.Name) != supervisor.NoOwner, pausedMirror: pausedMirror(view, d)}
		f.index = view.Index()
		f.saved = progressWithProblems(view, d)
		feeds = append(feeds, tableservice.Feed{Sources: x.sourceTables(d), Problems: f.problems, DeleteProblems: f.deleteProblems, Lag: f.lag})
		all = append(all, f)
	}
	if hasRest(t) && !rd.o.Catalog.IsView(t.ID) { // a view has the warnings of its sources
		feeds = append(feeds, rd.searches.feed(t, all))
	}
	return feeds
}

// progressWithProblems returns the saved progress only if it has a failure, errors, caveats, missed records or values in the rest. A pattern
// can have thousands of members, and decoding each progress would slow reads.
func progressWithProblems(view *meta.State, d *definition) (p progress) {
	stored, _ := view.Get(d.progressKey())
	has := func(text string) bool { return bytes.Contains(stored.Value, []byte(text)) }
	if has(`"failure"`) || has(`"caveats"`) || has(`"rest_paths"`) || !has(`"errors":0`) || !has(`"missed":0`) {
		p, _ = loadProgress(view, d) // its worker reports the error
	}
	return p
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
	return f.reads.progresses.measure(ctx, f.def).Lag
}

func (f *feed) problems(context.Context) []tableservice.Problem {
	problems := f.delays()
	for _, message := range f.def.describeDifferences(f.counts()) {
		problems = append(problems, tableservice.Problem{Message: message, MayKnow: f.isVisible, DelaysNothing: true})
	}
	return problems
}

// deleteProblems is needed because the delete of a key without a row leaves nothing in the changelog for a replay to find.
func (f *feed) deleteProblems() []tableservice.Problem {
	counts, _ := f.counts()
	if rejected, _ := f.def.unresolved(counts); rejected == 0 || f.def.Refills != "" {
		return nil
	}
	message := fmt.Sprintf("table %q lacks records that ingestion %q could not store; if a key that you delete has no row yet, "+
		"a replay still stores its record, so delete that from the errors table too", f.table.Name, f.def.Name)
	return []tableservice.Problem{{Message: message, MayKnow: f.isVisible}}
}

// counts may be zero if there are no errors, missed records or caveats.
func (f *feed) counts() (protocol.IngestionCounts, caveatCounts) {
	if w := f.reads.progresses.trackingWorker(f.def); w != nil {
		return w.tracker.counts()
	}
	saved := f.latestSaved()
	return saved.IngestionCounts, saved.Caveats
}

// latestSaved is [progressWithProblems] as of now. A worker may have saved and ended since the feed was made.
func (f *feed) latestSaved() progress {
	if view := f.reads.o.Meta.View(); view.Index() != f.index {
		return progressWithProblems(view, f.def)
	}
	return f.saved
}

// delays says why the table gets no new rows.
func (f *feed) delays() []tableservice.Problem {
	d := f.def
	if f.reads.progresses.hasEnded(d) {
		return nil
	}
	isFailing := f.saved.isFailing(d)
	needsPerson := isFailing && f.saved.NeedsPerson
	if w, found := f.reads.host.workers.Get(d.Name); found && w.def.Version == d.Version {
		var failures []supervisor.Failure
		failures, needsPerson = w.failures()
		isFailing = slices.ContainsFunc(failures, func(f supervisor.Failure) bool { return !errors.Is(f.Err, errRebuilding) })
	}
	const format = "table %q may be out of date, because %s %q is %s; see 'tidemark %s describe %[3]s'"
	var p tableservice.Problem
	switch {
	case d.Paused:
		p = tableservice.Problem{Message: fmt.Sprintf(format, f.table.Name, "its ingestion", d.Name, "paused", "ingest"), MayKnow: f.isVisible}
	case isFailing || !f.hasOwner || len(d.Lost) > 0:
		p = tableservice.Problem{Message: fmt.Sprintf(format, f.table.Name, "its ingestion", d.Name, "failing", "ingest"), MayKnow: f.isVisible}
		// A connected producer can create a deleted topic again. That makes no row of a complete table wrong.
		if (needsPerson || len(d.Lost) > 0) && !f.reads.progresses.isComplete(d) {
			p.Pause = "tidemark ingest pause " + d.Name
		}
	case f.pausedMirror != "":
		p = tableservice.Problem{Message: fmt.Sprintf(format, f.table.Name, "the mirror", f.pausedMirror, "paused", "mirror"), MayKnow: mayDescribeCluster}
	default:
		return nil
	}
	return []tableservice.Problem{p}
}

func (f *feed) isVisible(ctx context.Context) bool { return f.reads.definitions.isVisible(ctx, f.def) }

func mayDescribeCluster(ctx context.Context) bool {
	return auth.Allowed(ctx, auth.Describe, auth.Cluster())
}

// misfits returns by field id how many values the ingestion has put into the rest instead of each column, and whether it has put
// anything there. The map is shared.
func (f *feed) misfits() (byColumn map[int32]int64, wroteRest bool) {
	var misfits []convert.Misfits
	var paths []protocol.RestPath
	if w := f.reads.progresses.trackingWorker(f.def); w != nil {
		misfits, paths = w.tracker.rest()
	} else {
		saved := f.latestSaved()
		misfits, paths = saved.Misfits, saved.RestPaths
	}
	if len(misfits) == 0 {
		return nil, len(paths) > 0
	}
	if known := f.explained.Load(); known != nil && known.first == &misfits[0] {
		return known.byColumn, true
	}
	byColumn = map[int32]int64{}
	for _, m := range misfits {
		if id, found := columnOf(f.table, m.MisfitField); found {
			byColumn[id] += m.Values
		}
	}
	f.explained.Store(&explainedMisfits{first: &misfits[0], byColumn: byColumn})
	return byColumn, true
}

// columnOf returns the id of the column that lacks a field's misfits. It also looks at earlier versions of the schema, since an
// alteration leaves values in the rest. Only a rebuild moves them, and that begins new versions.
func columnOf(t *tablecatalog.Table, m convert.MisfitField) (id int32, found bool) {
	for _, version := range slices.Backward(t.Versions) {
		if at := m.MakeText(version.Schema.Fields()); at >= 0 && slices.Contains(t.Newest().Fields, version.Fields[at]) {
			return version.Fields[at], true
		}
	}
	return 0, false
}

// textWarning names the columns of a definition's table that keep or compare numbers as text.
func (ck *checker) textWarning(d *definition, p progress) string {
	t := ck.definitions.tableOf(d)
	if t == nil {
		return ""
	}
	schema := t.Newest().Schema
	warnings := slices.Concat(textnumbers.InMergeRule(t.Options, schema), textnumbers.InVersions(t.Versions), textnumbers.InFieldsOfNumbers(schema, p.DecimalTexts))
	for _, c := range p.SourceColumns {
		if fields, found := schema.FieldsByName(c.Name); found && c.IsDecimal {
			warnings = append(warnings, textnumbers.InColumnOfNumbers(fields[0])...)
		}
	}
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(warnings))), "; ")
}
