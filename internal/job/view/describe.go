package view

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// askTimeout is how long a description waits for another node.
	askTimeout   = 4 * time.Second
	hiddenReason = "(shown to those who may read its sources)"
)

// answers lets a list ask each node once.
type answers map[int32]answer

func (ds *definitions) describe(d *definition, name string, options protocol.Options) *protocol.View {
	v := &protocol.View{
		ViewSpec: protocol.ViewSpec{
			Name: name, Query: d.Query, PrimaryKey: d.PrimaryKey, Buckets: options.Buckets, Lake: options.Lake, IntervalMs: d.interval().Milliseconds(),
		},
		Written: d.Written, Plan: d.Planned.ViewPlan, Creator: d.Creator.Principal, Node: supervisor.NoOwner,
	}
	if ds.keepsExpired(d) {
		v.KeepExpired = new(true)
	}
	return v
}

// describe measures a view. asked is nil unless it is one of a list.
func (s *Service) describe(ctx context.Context, t *tablecatalog.Table, d *definition, asked answers) (*protocol.View, error) {
	state := s.o.Meta.View()
	c, err := loadCheckpoint(state, t.ID)
	if err != nil {
		return nil, err
	}
	v := s.definitions.describe(d, t.Name, t.Options)
	v.Node = s.Host.owner(state, t.ID)
	v.Rounds = c.Rounds
	v.RoundMs = c.RoundMs
	if asked == nil {
		asked = answers{}
		v.At = offsetsOf(t.Name, c)
	}
	a, isAsked := asked[v.Node]
	if !isAsked {
		a.Failures, a.err = s.Host.ask(ctx, v.Node, FailuresRequest{})
		asked[v.Node] = a
	}
	measuring, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	upstream := s.o.Tables.Feeds.Upstream(measuring, d.Planned.Sources)
	lag, lagErr := s.observer.lag(auth.WithoutSession(measuring), d)
	if lagErr == nil {
		v.Lag = upstream.Plus(jobapi.Lag{Records: &lag}).Records
	}
	failure, fails := a.ByTable[t.ID]
	switch {
	case d.Paused:
		v.State = protocol.ViewPaused
	case fails && failure.Definition >= d.Version:
		v.State = protocol.ViewStopped
		v.Reason = failure.Reason
	case a.err != nil || lagErr != nil:
		v.State = protocol.ViewUnknown
		v.Reason = tableservice.Message(cmp.Or(a.err, lagErr))
	case c.IsStopped:
		v.State = protocol.ViewUnknown
		v.Reason = "it was stopped, and is trying again"
	case !c.IsFilled:
		v.State = protocol.ViewFilling
	default:
		v.State = protocol.ViewRunning
	}
	isDenial := v.State == protocol.ViewStopped && failure.IsDenial
	if v.Reason != "" && !isDenial && !s.definitions.mayReadSources(ctx, d) {
		v.Reason = hiddenReason
	}
	if t.Lifecycle.Phase != tablecatalog.Staged { // the reason of a successor means that it cannot be built
		v.Reason = cmp.Or(v.Reason, upstream.Reason)
	}
	if s.observer.outlives(d, c) {
		v.Plan.Notes = append(slices.Clone(v.Plan.Notes), "The view has rows, or totals of rows, that its source no longer has.")
	}
	for _, note := range d.caveats(t.Name, s.definitions.hiddenColumns) {
		v.Plan.Notes = append(slices.Clone(v.Plan.Notes), "The view "+note+".")
	}
	if staged, next := s.definitions.successor(t); next != nil {
		v.Next, err = s.describe(ctx, staged, next, asked)
	}
	return v, err
}

func offsetsOf(name string, c checkpoint) map[string][]protocol.BucketOffset {
	if c.Rounds == 0 {
		return nil
	}
	at := map[string][]protocol.BucketOffset{name: c.View.at()}
	for source, p := range c.Sources {
		at[source] = p.at()
	}
	return at
}

// Describe returns the definition and the state of a view.
func (s *Service) Describe(ctx context.Context, body protocol.Named) (*protocol.View, error) {
	t, d, err := s.definitions.find(ctx, body.Name, auth.Describe)
	if err != nil {
		return nil, err
	}
	return s.describe(ctx, t, d, nil)
}

// List returns the views that the caller may describe.
func (s *Service) List(ctx context.Context, _ struct{}) (flightrpc.Views, error) {
	result := flightrpc.Views{Views: []protocol.View{}}
	if err := s.o.CatchUp(ctx); err != nil {
		return result, err
	}
	state := s.o.Meta.View()
	asked := answers{}
	for id := range definedIDs(state) {
		t, err := s.o.Catalog.AsOf(state, id)
		if err != nil || t.Lifecycle.Owner != "" || !s.o.Tables.Access.May(ctx, auth.Describe, t.Name) {
			continue
		}
		d, err := loadDefinition(state, id)
		if err != nil {
			return result, err
		}
		if hasEnded(s.o.Meta.View(), id) { // while earlier views were measured; a rebuilt one may have its name
			t, d, err = s.definitions.lookUp(t.Name)
			if err != nil {
				continue
			}
		}
		v, err := s.describe(ctx, t, d, asked)
		if err != nil {
			return result, err
		}
		result.Views = append(result.Views, *v)
	}
	slices.SortFunc(result.Views, func(a, b protocol.View) int { return cmp.Compare(a.Name, b.Name) })
	return result, nil
}

// Verify is [Verifier.Verify], and also tells if the view is held up at offsets that its sources have left behind.
func (s *Service) Verify(ctx context.Context, body protocol.Named) (*protocol.ViewVerification, error) {
	result, err := s.verifier.Verify(ctx, body)
	if err != nil {
		return nil, err
	}
	v, err := s.Describe(ctx, body)
	if err != nil {
		return nil, err
	}
	result.Outdated = outdatedReason(v)
	return result, nil
}

// outdatedReason is empty for a view that has all changes of its sources, or will have them after its next rounds.
func outdatedReason(v *protocol.View) string {
	lack := "may lack changes of its sources"
	if v.Lag != nil {
		lack = fmt.Sprintf("has a lag of %d", *v.Lag)
	}
	switch {
	case v.Lag != nil && *v.Lag == 0, v.State == protocol.ViewRunning && v.Reason == "":
		return ""
	case v.State == protocol.ViewRunning, v.State == protocol.ViewUnknown:
		return fmt.Sprintf("it %s: %s", lack, v.Reason)
	}
	return fmt.Sprintf("it is %s, and %s", v.State, lack)
}
