package ingest

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/job/ingest/replay"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
)

// A definition forgets the oldest beyond these. A replay then only leaves more records in the errors table.
const (
	maxFormerSources = 100
	maxFormerRuns    = 8
)

func lastOf[T any](all []T, n int) []T { return all[max(len(all)-n, 0):] }

// ownSources returns the known ids under which the ingestion has written to its table.
func (d *definition) ownSources() []uint64 {
	sources := slices.Clone(d.FormerSources)
	add := func(source uint64) {
		if !slices.Contains(sources, source) {
			sources = append(sources, source)
		}
	}
	if d.Truncation != nil {
		add(d.Truncation.Run)
	}
	add(d.Source)
	if d.Replay != nil {
		add(d.Replay.Run)
	}
	return sources
}

// firstCreatedMs returns since when this ingestion, or a deleted one that it succeeds, has filled the table.
func (d *definition) firstCreatedMs() int64 { return cmp.Or(d.FormerCreatedMs, d.CreatedMs) }

// retiredPrefix begins the keys of deleted definitions that have left errors.
const retiredPrefix = "retired-ingestions/"

func (d *definition) retiredKey() string {
	return fmt.Sprintf("%s%x/%s", retiredPrefix, d.TopicID[:], d.Table)
}

func loadRetired(view *meta.State, key string) (d *definition, found bool) {
	d = &definition{}
	found, _ = jobrecord.Load(view, key, d) // an unreadable copy only keeps its errors from being replayed
	return d, found
}

// mayHaveErrors reports whether a definition's topic and errors table exist.
func (et *errorsTables) mayHaveErrors(d *definition) bool {
	_, hasTopic := et.o.Meta.View().TopicByID(d.TopicID)
	_, err := et.o.Catalog.Table(et.nameOf(d))
	return hasTopic && err == nil
}

// retire removes a definition, and keeps a copy for the next ingestion of its topic into its table, which can then replay its
// errors. It also removes the copies that nobody can use any more.
func (st *starter) retire(ctx context.Context, d *definition) error {
	st.detachUnresolved(d)
	if err := st.definitions.remove(ctx, d); err != nil {
		return err
	}
	view := st.o.Meta.View()
	if !st.errorsTables.mayHaveErrors(d) {
		return nil
	}
	var commands []meta.Command
	for key := range view.List(retiredPrefix) {
		if retired, found := loadRetired(view, key); found && !st.errorsTables.mayHaveErrors(retired) {
			commands = append(commands, meta.DeleteKv{Key: key})
		}
	}
	commands = append(commands, jobrecord.Put(d.retiredKey(), d))
	_, err := st.o.Meta.Propose(ctx, commands...)
	return err
}

// succeed lets a definition that starts at some positions inherit from its previous version, or from a deleted one if it is new.
// It returns the metadata keys that are obsolete once the definition is stored.
func (st *starter) succeed(ctx context.Context, d, previous *definition, start []position) (obsolete []string) {
	view := st.o.Meta.View()
	if previous.Version != 0 {
		st.inherit(d, previous, start)
		st.detachUnresolved(previous)
		st.inheritUnresolved(ctx, d, previous, start)
		return previous.sourceKeys()
	}
	retired, found := loadRetired(view, d.retiredKey())
	if !found {
		return nil
	}
	t, err := st.o.Catalog.ByID(d.TableID)
	if err == nil && t.Lineage().IsCopyOf(retired.tableIdentity()) { // it was rebuilt while there was no ingestion to follow it
		retired.TableID = d.TableID
	}
	st.inherit(d, retired, start)
	st.inheritUnresolved(ctx, d, retired, start)
	return []string{d.retiredKey()}
}

// inherit keeps what a replay needs of the definition before a start at some positions.
func (st *starter) inherit(d, previous *definition, start []position) {
	if previous.TopicID != d.TopicID || (previous.TableID != 0 && previous.TableID != d.TableID) {
		return
	}
	d.FormerSources = lastOf(previous.ownSources(), maxFormerSources)
	d.FormerSettings = previous.FormerSettings
	d.SettingsSinceMs = previous.SettingsSinceMs
	st.definitions.rememberSettings(d, previous.IngestionSpec) // otherwise a replay still finds the records that no longer give a key
	if since := previous.firstCreatedMs(); since < d.CreatedMs {
		d.FormerCreatedMs = since
	}
	if previous.Truncation != nil { // which d does not know, so it would bring back truncated rows
		return
	}
	// Of a replay that was under way this keeps only the new run, as some rows of the old one may be stored already.
	ended := replay.FormerRun{Run: previous.runID(), Below: nextOffsets(start)}
	for _, former := range lastOf(previous.FormerRuns, maxFormerRuns-1) {
		former.Below = slices.Clone(former.Below[:min(len(former.Below), len(ended.Below))])
		for partition := range former.Below {
			former.Below[partition] = min(former.Below[partition], ended.Below[partition])
		}
		d.FormerRuns = append(d.FormerRuns, former)
	}
	d.FormerRuns = append(d.FormerRuns, ended)
}
