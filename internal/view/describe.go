package view

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/placement/jobapi"
	"github.com/tidemark-io/tidemark/internal/placement/supervisor"
	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// askTimeout is how long a description waits for another node.
	askTimeout   = 4 * time.Second
	hiddenReason = "(shown to those who may read its sources)"
)

// FailuresRequest is the body of view_failures.
type FailuresRequest struct {
	// Wake, unless 0, is the table of a view that should look for changes at once.
	Wake meta.TableID `json:"wake,omitempty"`
}

// Failures says why the views of one node are stopped. Only that node knows, since the reasons may quote rows.
type Failures struct {
	// Attempts counts those that the node had begun before it woke a view.
	Attempts int64                    `json:"attempts"`
	ByTable  map[meta.TableID]Failure `json:"by_table"`
}

// Failure is that of a view's last attempt at a round.
type Failure struct {
	Reason  string `json:"reason"`
	Attempt int64  `json:"attempt"`
	// Definition is the version that the attempt had.
	Definition uint64 `json:"definition"`
	// IsDenial says that the creator lacks a right. Such a reason quotes no row.
	IsDenial bool `json:"is_denial,omitempty"`
}

// Failures answers another node.
func (s *Service) Failures(ctx context.Context, body FailuresRequest) (Failures, error) {
	if err := auth.Authorize(ctx, auth.ClusterAction, auth.Cluster()); err != nil {
		return Failures{}, err
	}
	result := Failures{Attempts: s.attempts.Load(), ByTable: map[meta.TableID]Failure{}}
	for _, w := range s.workers.Workers() {
		attempt := w.lastAttempt.Load() // first, so that the failure is not older
		if err := w.job.Failure(supervisor.Whole); err != nil {
			result.ByTable[w.def.table] = Failure{
				Reason: fmt.Sprintf("%.2000s", tableservice.Message(err)), Attempt: attempt, Definition: w.def.Version,
				IsDenial: tableservice.KindOf(err) == tableservice.Denied,
			}
		}
		if w.def.table == body.Wake {
			supervisor.Wake(w.wake)
		}
	}
	return result, nil
}

// ask returns the failures of a node, which may be this one.
func (s *Service) ask(ctx context.Context, owner int32, request FailuresRequest) (result Failures, err error) {
	ctx, cancel := context.WithTimeout(auth.WithoutSession(ctx), askTimeout)
	defer cancel()
	switch owner {
	case s.o.NodeID:
		return s.Failures(ctx, request)
	case supervisor.NoOwner:
		return result, errors.New("no node can run it")
	}
	for _, node := range s.o.Tables.Nodes.OtherNodes() {
		if node.ID == owner {
			err := s.o.Tables.Nodes.CallNode(ctx, node, protocol.ActionViewFailures, request, &result)
			return result, err
		}
	}
	return result, fmt.Errorf("node %d is not running", owner)
}

// answers lets a list ask each node once.
type answers map[int32]answer

type answer struct {
	Failures
	err error
}

func (d *definition) describe(name string, options protocol.Options) *protocol.View {
	return &protocol.View{
		ViewSpec: protocol.ViewSpec{
			Name: name, Query: d.Query, PrimaryKey: d.PrimaryKey, Buckets: options.Buckets, Lake: options.Lake, IntervalMs: d.interval().Milliseconds(),
		},
		Written: d.Written, Plan: d.Planned.ViewPlan, Creator: d.Creator.Principal, Node: supervisor.NoOwner,
	}
}

// describe measures a view. asked is nil unless it is one of a list.
func (s *Service) describe(ctx context.Context, t *tablecatalog.Table, d *definition, asked answers) (*protocol.View, error) {
	state := s.o.Meta.View()
	c, err := loadCheckpoint(state, t.ID)
	if err != nil {
		return nil, err
	}
	v := d.describe(t.Name, t.Options)
	v.Node = s.owner(state, t.ID)
	v.Rounds = c.Rounds
	v.RoundMs = c.RoundMs
	if asked == nil {
		asked = answers{}
		v.At = offsetsOf(t.Name, c)
	}
	a, isAsked := asked[v.Node]
	if !isAsked {
		a.Failures, a.err = s.ask(ctx, v.Node, FailuresRequest{})
		asked[v.Node] = a
	}
	measuring, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	upstream := s.o.Tables.Feeds.Upstream(measuring, d.Planned.Sources)
	lag, lagErr := s.lag(auth.WithoutSession(measuring), d)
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
	case !c.IsFilled:
		v.State = protocol.ViewFilling
	default:
		v.State = protocol.ViewRunning
	}
	isDenial := v.State == protocol.ViewStopped && failure.IsDenial
	if v.Reason != "" && !isDenial && !s.mayReadSources(ctx, d) {
		v.Reason = hiddenReason
	}
	if t.Lifecycle.Phase != tablecatalog.Staged { // the reason of a successor means that it cannot be built
		v.Reason = cmp.Or(v.Reason, upstream.Reason)
	}
	if s.outlives(d, c) {
		v.Plan.Notes = append(slices.Clone(v.Plan.Notes), "The view has rows, or totals of rows, that its source no longer has.")
	}
	if note := d.starNote(t.Name, s.hiddenColumns); note != "" {
		v.Plan.Notes = append(slices.Clone(v.Plan.Notes), "The view "+note+".")
	}
	if staged, next := s.successor(t); next != nil {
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

// successor returns the view that is being built beside one, or nil.
func (s *Service) successor(t *tablecatalog.Table) (*tablecatalog.Table, *definition) {
	staged := s.o.Rebuilds.Staged(t.ID)
	if staged == nil {
		return nil, nil
	}
	d, err := loadDefinition(s.o.Meta.View(), staged.ID)
	if err != nil { // the rebuild has not defined it yet
		return nil, nil
	}
	return staged, d
}

// lag counts the rows and changes of its sources that a view lacks. It is not 0 while a round is due.
func (s *Service) lag(ctx context.Context, d *definition) (rows int64, _ error) {
	c, err := loadCheckpoint(s.o.Meta.View(), d.table)
	if err != nil {
		return 0, err
	}
	sources, _, err := s.observeSources(ctx, d)
	if err != nil {
		return 0, err
	}
	for name, now := range sources {
		rows += now.since(c.Sources[name])
	}
	if !s.hasReached(d, c, sources) {
		rows = max(rows, 1)
	}
	return rows, nil
}

// Describe returns the definition and the state of a view.
func (s *Service) Describe(ctx context.Context, body protocol.Named) (*protocol.View, error) {
	t, d, err := s.find(ctx, body.Name, auth.Describe)
	if err != nil {
		return nil, err
	}
	return s.describe(ctx, t, d, nil)
}

// List returns the views that the caller may describe.
func (s *Service) List(ctx context.Context, _ struct{}) (protocol.Views, error) {
	result := protocol.Views{Views: []protocol.View{}}
	if err := s.o.CatchUp(ctx); err != nil {
		return result, err
	}
	state := s.o.Meta.View()
	asked := answers{}
	for id := range definedIDs(state) {
		t, err := s.o.Catalog.ByID(id)
		if err != nil || t.Lifecycle.Owner != "" || !s.o.Tables.Access.May(ctx, auth.Describe, t.Name) {
			continue
		}
		d, err := loadDefinition(state, id)
		if err != nil {
			return result, err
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
