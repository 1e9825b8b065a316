package lakehost

import (
	"context"
	"fmt"
	"iter"
	"strings"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/objstore"
)

// Lost is the severity of offsets that a repair has given up. They are no new damage, but cannot be read until they are trimmed.
const Lost stream.Severity = "lost"

// verifyCacheBytes bounds the statistics that a check keeps, which it needs only once.
const verifyCacheBytes = 1 << 20

// VerifyOptions say what [Verify] examines.
type VerifyOptions struct {
	Store objstore.Store
	// View returns the current metadata. Servers may be using it and the store.
	View func(context.Context) (*meta.State, error)
	// Deep decodes every row, where otherwise only footers are read.
	Deep bool
}

// Verify yields what is wrong with the lakes of all tables. It changes nothing, and needs no server. An error, of the store or the
// metadata, is yielded last: the check is then incomplete.
func Verify(ctx context.Context, o VerifyOptions) iter.Seq2[stream.Finding, error] {
	return func(yield func(stream.Finding, error) bool) {
		view, err := o.View(ctx)
		if err != nil {
			yield(stream.Finding{}, err)
			return
		}
		for id := range lakestate.Tables(view) {
			findings, err := verifyTable(ctx, o, view, id)
			for _, f := range findings {
				if !yield(f, nil) {
					return
				}
			}
			if err != nil {
				yield(stream.Finding{}, err)
				return
			}
		}
	}
}

// verification is the check of one table as of one state of the metadata.
type verification struct {
	view   *meta.State
	table  *tablecatalog.Table
	state  lakestate.State
	survey *laketable.Survey // nil if the table has no lake
}

func verifyTable(ctx context.Context, o VerifyOptions, view *meta.State, id meta.TableID) ([]stream.Finding, error) {
	v, err := surveyTable(ctx, o.Store, view, id, depthOf(o.Deep), nil)
	if err != nil || v.survey == nil {
		return nil, err
	}
	if len(v.survey.Findings) == 0 {
		return v.findings()
	}
	// A running server deletes the files of the snapshots that have expired since the metadata was read.
	if view, err = o.View(ctx); err != nil {
		return nil, err
	}
	state, err := lakestate.Get(view, id)
	if err == nil && state != v.state {
		v, err = surveyTable(ctx, o.Store, view, id, laketable.Sizes, v.survey.Findings)
	}
	if err != nil || v.survey == nil {
		return nil, err
	}
	return v.findings()
}

func surveyTable(
	ctx context.Context, store objstore.Store, view *meta.State, id meta.TableID, depth laketable.Depth, earlier []laketable.Finding,
) (v verification, err error) {
	v.view = view
	v.state, err = lakestate.Get(view, id)
	if _, exists := view.TableByID(id); err != nil || !exists || !v.state.Published() {
		return v, err
	}
	if v.table, err = tablecatalog.Decode(view, id); err != nil {
		return v, err
	}
	storage := laketable.Storage{Store: store, Prefix: strings.TrimSuffix(v.state.Prefix, "/"), Metrics: laketable.NewMetricsCache(verifyCacheBytes)}
	v.survey, err = laketable.Examine(ctx, storage, pointerOf(v.state), definitionOf(v.table), laketable.ExamineOptions{Depth: depth, Earlier: earlier})
	return v, err
}

func (v verification) finding(severity stream.Severity, kind, key, detail string) stream.Finding {
	return stream.Finding{
		Severity: severity, Kind: stream.FindingKind(kind), Key: key, Stream: -1, Object: -1, Node: -1,
		Detail: fmt.Sprintf("table %s: %s", v.table.Name, detail),
	}
}

func (v verification) findings() (findings []stream.Finding, err error) {
	for _, f := range v.survey.Findings {
		kind := "bad lake " + f.Kind
		if f.Missing {
			kind = "missing lake " + f.Kind
		}
		findings = append(findings, v.finding(stream.Damage, kind, f.Key, f.Problem()+"; see 'tidemark table repair'"))
	}
	for _, key := range v.survey.Quarantined() {
		findings = append(findings, v.finding(stream.Waste, "quarantined lake file", key, "a repair has set it aside, and a purge deletes it"))
	}
	for _, key := range v.survey.EngineFiles {
		findings = append(findings, v.finding(stream.Waste, "file of an engine", key, "it is no part of the lake, and is deleted after a week or by a purge"))
	}
	offsets := v.survey.Offsets()
	if v.table.Keyed() || offsets == nil {
		return findings, nil
	}
	for _, b := range allBuckets(v.table.Table) {
		needs, err := needsOf(v.view, b.id)
		if err != nil {
			return findings, err
		}
		name := bucketName(v.table.Table, b.id)
		offset := offsets[bucketOf(b.id)]
		for _, gap := range v.survey.Gaps(bucketOf(b.id), laketable.Range{From: needs.onlyInLake.From, To: offset}) {
			findings = append(findings, v.finding(Lost, "gap in a lake", "", fmt.Sprintf("%s of %s cannot be read", gap, name)))
		}
		behind := laketable.Range{From: max(offset, needs.onlyInLake.From), To: needs.onlyInLake.To}
		if behind.Rows() > 0 {
			findings = append(findings, v.finding(stream.Damage, "lake behind its log", "", fmt.Sprintf("%s of %s are in neither", behind, name)))
		}
	}
	return findings, nil
}

// bucketNeeds is what a log table's bucket needs of the lake.
type bucketNeeds struct {
	// onlyInLake begins at the first retained offset, even if it is empty.
	onlyInLake laketable.Range
	logStart   int64
}

func needsOf(view *meta.State, id meta.BucketID) (bucketNeeds, error) {
	extent, err := tablethost.ExtentOf(view, id)
	placed, _ := view.Bucket(id)
	log, _ := view.Stream(placed.Stream)
	return bucketNeeds{onlyInLake: laketable.Range{From: extent.Start, To: log.Start}, logStart: log.Start}, err
}
