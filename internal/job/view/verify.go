package view

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Verifier compares views with their queries.
type Verifier struct {
	o           *Options
	definitions *definitions
	observer    *observer
	sql         *sqlWorkers
	waits       *waits
}

// heldTries allows for the trims that were under way when retention was suspended.
const heldTries = 4

// comparison is the result of one try.
type comparison struct {
	protocol.ViewVerification
	// lacksRows says that it is unchecked because a source has lost rows since the checkpoint.
	lacksRows bool
}

// isSpoiltByExpiry also covers a changelog that was trimmed, and a partition or an old table that was removed, during a try.
func isSpoiltByExpiry(result *comparison, err error) bool {
	if err == nil {
		return result.lacksRows
	}
	kind := tableservice.KindOf(err)
	return kind == tableservice.OutOfRange || kind == tableservice.Aborted
}

// Verify runs a view's whole query at the offsets of its last round, and compares the result with the view at its own. It does the same
// for the views that this one reads, directly or not, with one set of offsets for all. It needs the right to read the view and its sources.
func (v *Verifier) Verify(ctx context.Context, body protocol.Named) (*protocol.ViewVerification, error) {
	t, _, err := v.definitions.find(ctx, body.Name, auth.Read)
	if err != nil {
		return nil, err
	}
	result, err := v.try(ctx, t.Name)
	tryAgain := func() {
		for tries := 0; tries < heldTries && isSpoiltByExpiry(result, err); tries++ {
			if v.waits.await(ctx, t.Name, 0) != nil { // as when it is paused, so that the last result stands
				return
			}
			result, err = v.try(ctx, t.Name)
		}
	}
	switch {
	case !isSpoiltByExpiry(result, err):
	case v.o.Meta.View().Level() < meta.LevelRelease0120: // a node of release 0.11.0 knows no hold
		tryAgain()
	default:
		if err := v.whileHeld(ctx, t.ID, t.Name, tryAgain); err != nil {
			return nil, err
		}
	}
	if err != nil {
		return nil, err
	}
	return &result.ViewVerification, nil
}

// try verifies the view with a name, and those that it reads, at its present checkpoint.
func (v *Verifier) try(ctx context.Context, view string) (*comparison, error) {
	t, d, err := v.definitions.find(ctx, view, auth.Read)
	if err != nil {
		return nil, err
	}
	c, err := loadCheckpoint(v.o.Meta.View(), t.ID)
	if err != nil {
		return nil, err
	}
	if c.Rounds == 0 {
		return nil, tableservice.Errorf(tableservice.Precondition, "view %q has not finished a round yet; see 'tidemark view describe %[1]s --wait'", t.Name)
	}
	for _, name := range d.Planned.Sources {
		if err := v.o.Authorize(ctx, name, auth.Read); err != nil {
			return nil, err
		}
	}
	result, err := v.compare(ctx, t, d, c)
	if err != nil || result.Missing+result.Extra > 0 {
		return result, err
	}
	if err := v.verifyUpstream(ctx, t.Name, d, c.published().Inputs, result); err != nil {
		return nil, err
	}
	return result, nil
}

// verifyUpstream sets in result the differences of the first view among the inputs of another that has some. One that has outlived
// rows of its source counts as a table, since nothing else has those.
func (v *Verifier) verifyUpstream(ctx context.Context, reader string, own *definition, inputs moment, result *comparison) error {
	_, shared, err := v.definitions.sharedTables(own)
	if err != nil {
		return err
	}
	isUnknown := func(name string) bool { return inputs[name].Table == 0 }
	if slices.ContainsFunc(shared, isUnknown) {
		return tableservice.Errorf(tableservice.Precondition,
			"the last round of view %q has not recorded the offsets that its sources had read; see 'tidemark view describe %[1]s --wait'", reader)
	}
	state := v.o.Meta.View()
	for _, name := range slices.Sorted(maps.Keys(inputs)) {
		t, err := v.o.Catalog.ByID(inputs[name].Table)
		if err != nil || !v.o.Catalog.IsView(t.ID) { // it has been replaced, or is no view
			continue
		}
		d, err := loadDefinition(state, t.ID)
		if err != nil {
			return err
		}
		c, err := loadCheckpoint(state, t.ID)
		if err != nil {
			return err
		}
		if v.observer.outlives(d, c) || slices.ContainsFunc(d.Planned.Sources, isUnknown) {
			continue
		}
		c.View = inputs[name]
		for source, latest := range c.Sources {
			c.Sources[source] = position{Table: inputs[source].Table, Columns: latest.Columns, Buckets: inputs[source].Buckets}
		}
		mayRead := v.o.Tables.Access.May(ctx, auth.Read, name) && v.definitions.mayReadSources(ctx, d)
		found, err := v.compare(v.o.AsCreator(ctx, d.Creator), t, d, c)
		switch {
		case err != nil && !mayRead: // its text may quote rows
			return tableservice.Errorf(tableservice.KindOf(err), "%s could not be verified %s", v.definitions.mention(ctx, name), hiddenReason)
		case err != nil:
			return fmt.Errorf("%s: %w", v.definitions.mention(ctx, name), err)
		case found.Missing+found.Extra == 0:
			continue
		}
		result.Missing = found.Missing
		result.Extra = found.Extra
		result.lacksRows = found.lacksRows
		if found.Unchecked != "" {
			result.Unchecked = fmt.Sprintf("it reads %s, which cannot be checked", v.definitions.mention(ctx, name))
			return nil
		}
		result.Examples = []string{fmt.Sprintf("The rows that differ are in %s, which this one reads. Verify and rebuild that one instead.", v.definitions.mention(ctx, name))}
		if mayRead {
			result.Examples = append(result.Examples, found.Examples...)
		}
		return nil
	}
	return nil
}

// compare verifies one view at a checkpoint, with the rights of the session in ctx.
func (v *Verifier) compare(ctx context.Context, t *tablecatalog.Table, d *definition, c checkpoint) (_ *comparison, err error) {
	request := task{Op: opVerify, Program: d.Planned.Program, View: new(inputOf(t, nil, c.View, nil)), Sources: map[string]input{}}
	if v.definitions.replacedSource(d) == "" { // otherwise the text may read other tables than the last round has
		request = d.withText(request)
	}
	sources := map[string]*tablecatalog.Table{}
	read := moment{}
	for name, p := range c.Sources {
		if sources[name], err = v.o.Catalog.ByID(p.Table); err != nil {
			return nil, tableservice.Errorf(tableservice.Aborted, "the table %q of the view's last round is gone; see 'tidemark view describe %s --wait'", name, t.Name)
		}
		read[name] = v.observer.remaining(p)
		request.Sources[name] = inputOf(sources[name], nil, read[name], nil)
	}
	var result comparison
	if err := v.sql.run(ctx, request, &result.ViewVerification, &output{}); err != nil {
		if v.observer.hasLostPartition(ctx, read) {
			return nil, tableservice.Errorf(tableservice.Aborted, "a source has lost a partition during the verification: %s", tableservice.Message(err))
		}
		return nil, err
	}
	if result.Missing+result.Extra > 0 {
		result.Unchecked, result.lacksRows, err = v.findUnchecked(auth.WithoutSession(ctx), t, d, c)
	}
	if result.Unchecked != "" { // those rows may well be right
		result.Examples = nil
	}
	return &result, err
}

// findUnchecked says why a table could not be read as it was at a checkpoint, or returns "".
func (v *Verifier) findUnchecked(ctx context.Context, t *tablecatalog.Table, d *definition, c checkpoint) (reason string, lacksRows bool, _ error) {
	if c.Outlives {
		return "the view has rows, or totals of rows, that its source no longer has", false, nil
	}
	if c.Repairs != d.Repairs {
		return "a source was repaired after the last round", false, nil
	}
	if err := v.o.CatchUp(ctx); err != nil { // another node may have trimmed a source
		return "", false, err
	}
	view, err := v.observer.observe(ctx, t)
	if err != nil {
		return "", false, err
	}
	for _, now := range view.Buckets {
		if !t.Keyed() && now.Start > 0 {
			return "the view's own log has been trimmed", false, nil
		}
	}
	for name, was := range c.Sources {
		source, err := v.o.Catalog.ByID(was.Table)
		if err != nil {
			return "", false, err
		}
		now, err := v.observer.observe(ctx, source)
		if err != nil {
			return "", false, err
		}
		if hashColumns(source, d.Planned.Columns[name]) != was.Columns {
			return fmt.Sprintf("a column of table %q was changed after the last round", name), false, nil
		}
		if source.Options.VersionedDeletes && now.since(was) > 0 {
			return fmt.Sprintf("table %q has versioned deletes, so it cannot be read as of the last round", name), false, nil
		}
		for b, before := range was.Buckets {
			after, exists := now.Buckets[b]
			if !exists || (!source.Keyed() && after.Start > before.Start) {
				return fmt.Sprintf("table %q has lost rows after the last round", name), true, nil
			}
		}
	}
	return "", false, nil
}
