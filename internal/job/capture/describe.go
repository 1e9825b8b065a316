package capture

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// List describes all captures.
func (s *Service) List(ctx context.Context, _ struct{}) (*flightrpc.Captures, error) {
	if err := auth.Authorize(ctx, auth.Describe, auth.Cluster()); err != nil {
		return nil, err
	}
	s.o.TryCatchUp(ctx)
	definitions, err := s.definitions()
	if err != nil {
		return nil, err
	}
	all := &flightrpc.Captures{Captures: []protocol.Capture{}}
	for _, d := range definitions {
		c, err := s.describe(ctx, d)
		if err != nil {
			return nil, err
		}
		all.Captures = append(all.Captures, *c)
	}
	return all, nil
}

// Describe returns the settings and the state of a capture.
func (s *Service) Describe(ctx context.Context, body protocol.Named) (*protocol.Capture, error) {
	if err := auth.Authorize(ctx, auth.Describe, auth.Cluster()); err != nil {
		return nil, err
	}
	s.o.TryCatchUp(ctx)
	d, err := loadDefinition(s.o.Meta.View(), body.Name)
	if err != nil {
		return nil, err
	}
	return s.describe(ctx, d)
}

func (s *Service) definitions() (definitions []*definition, err error) {
	view := s.o.Meta.View()
	for _, capture := range jobrecord.Names(view, definitionPrefix) {
		d, err := loadDefinition(view, capture)
		if err != nil {
			return nil, err
		}
		definitions = append(definitions, d)
	}
	return definitions, nil
}

// describe shows what may have values of rows only to those who may read the table.
func (s *Service) describe(ctx context.Context, d *definition) (*protocol.Capture, error) {
	c, err := s.snapshot(s.o.Meta.View(), d)
	if err != nil {
		return nil, err
	}
	for i := range c.Captured {
		t := &c.Captured[i]
		if auth.Allowed(ctx, auth.Read, auth.Topic(t.Name)) {
			continue
		}
		if t.State == protocol.TableStopped {
			t.Reason = "(shown to those who may read the table)"
		}
		if t.Verification != nil {
			t.Verification = new(*t.Verification) // other callers share it
			t.Verification.Examples = nil
		}
	}
	return c, nil
}

// describeJob calls a capture failing while one of its tables is stopped, or known to differ from the source.
// It has no lag while a table lacks older rows.
func (s *Service) describeJob(ctx context.Context, view *meta.State, name string) (jobs.Description, error) {
	job := jobs.OfCluster(ctx, name)
	d, err := loadDefinition(view, name)
	if err != nil {
		return job, err
	}
	c, err := s.describe(ctx, d)
	if err != nil {
		return job, err
	}
	inState := func(states ...string) int {
		return slices.IndexFunc(c.Captured, func(t protocol.CapturedTable) bool { return slices.Contains(states, t.State) })
	}
	stopped := inState(protocol.TableStopped)
	differing := slices.IndexFunc(c.Captured, func(t protocol.CapturedTable) bool {
		return t.State == protocol.TableFollowing && differs(t.Verification)
	})
	busy := inState(protocol.TableCopying, protocol.TableRepairing)
	switch {
	case c.State == protocol.CapturePaused:
		job.Status.State = jobapi.Paused
	case c.State == protocol.CaptureFailing:
		job.Status = jobs.Failing("%s", c.Reason)
	case stopped >= 0:
		job.Status = jobs.Failing("table %s is stopped: %s", c.Captured[stopped].Name, c.Captured[stopped].Reason)
	case differing >= 0:
		job.Status = jobs.Failing("table %s: %s", c.Captured[differing].Name, c.Captured[differing].Reason)
	case c.State == protocol.CaptureStarting:
		job.Status = jobapi.Status{State: jobapi.Starting, Reason: c.Reason}
	case busy >= 0:
		job.Status.Reason = c.Captured[busy].State + " table " + c.Captured[busy].Name
	}
	if c.CommittedMs != 0 && max(stopped, differing, busy) < 0 {
		job.Status.Ms = new(max(time.Now().UnixMilli()-c.CommittedMs, 0))
	}
	return job, nil
}

// summary is [Service.snapshot] without the tables, of which there can be thousands.
func (s *Service) summary(view *meta.State, d *definition) (*protocol.Capture, error) {
	var (
		saved    progress
		asked    requests
		reported status
		excluded excludedTables
	)
	for key, value := range map[string]any{progressKey(d.Name): &saved, requestsKey(d.Name): &asked, statusKey(d.Name): &reported, excludedKey(d.Name): &excluded} {
		if _, err := jobrecord.Read(view, key, value); err != nil {
			return nil, err
		}
	}
	if reported.Generation != d.Generation {
		reported = status{RetainedBytes: -1}
	}
	c := &protocol.Capture{
		CaptureSpec: d.CaptureSpec, Slot: d.Slot, Node: s.o.Owner(view, d.Name), State: protocol.CaptureStarting, Warnings: append(reported.Warnings, excluded.Warnings...),
		RetainedBytes: reported.RetainedBytes, Requested: asked.Count, Synced: saved.Synced, Captured: []protocol.CapturedTable{},
	}
	switch {
	case d.Paused:
		c.State = protocol.CapturePaused
	case c.Node == supervisor.NoOwner: // the status was reported by its last owner
		c.State = protocol.CaptureFailing
		c.Reason = tablejob.NoOwnerReason
	case reported.Failure != "" && reported.Requested < asked.Count: // a client that waits must not get a failure from before its call
		c.Reason = "trying again after: " + reported.Failure
	case reported.Failure != "":
		c.State = protocol.CaptureFailing
		c.Reason = reported.Failure
	case reported.IsStreaming:
		c.State = protocol.CaptureRunning
	case saved.Anchor == anchor{}:
		c.Reason = "PostgreSQL creates the slot once the transactions that are writing now have ended"
	}
	if saved.FailedOverIn == d.Generation {
		c.Warnings = append(c.Warnings, failoverText(d))
	}
	if saved.Checked != (commit{}) {
		c.LSN = saved.Checked.LSN.String()
		c.CommittedMs = saved.Checked.TimeMicros / 1000
	}
	return c, nil
}

// snapshot returns what the metadata says about a capture.
func (s *Service) snapshot(view *meta.State, d *definition) (*protocol.Capture, error) {
	c, err := s.summary(view, d)
	if err != nil {
		return nil, err
	}
	tables, err := s.descriptions.of(view, d.Name)
	for _, t := range tables {
		described := t.description
		if described.State == protocol.TableStopped && !t.hasShape && slices.Contains(d.Skipped, described.Source) {
			described.State = protocol.TableSkipped
		}
		c.Captured = append(c.Captured, described)
	}
	return c, err
}

// IsSourceDropped reports whether a capture has the table with a name, and its source no longer does.
func IsSourceDropped(view *meta.State, name string) bool {
	stored, exists := view.Table(name)
	if !exists {
		return false
	}
	for _, capture := range jobrecord.Names(view, definitionPrefix) {
		state, _ := view.Get(tablesPrefix(capture) + name)
		if !bytes.Contains(state.Value, []byte(`"dropped":true`)) { // decoding each state would slow every listing
			continue
		}
		var t tableState
		if json.Unmarshal(state.Value, &t) == nil && t.IsRemoved && t.IsDropped && t.live().TableID == stored.ID {
			return true
		}
	}
	return false
}

func (t *tableState) describe() protocol.CapturedTable {
	c := protocol.CapturedTable{Name: t.Name, Source: t.Origin, State: protocol.TableFollowing, EstimatedRows: -1, Verification: t.Verification}
	if t.Shape != nil {
		c.EstimatedRows = t.Shape.Source.Rows
		c.LeftOut = t.Shape.leftOut()
	}
	switch v := t.Verification; {
	case t.IsRemoved:
		c.State = protocol.TableRemoved
		c.Reason = "it is no longer selected"
		if t.IsDropped {
			c.Reason = "the source has no such table, so SQL does not show it; drop it, or rename it to query its last rows"
		}
	case t.Stopped != "":
		c.State = protocol.TableStopped
		c.Reason = t.Stopped
	case t.Former != nil:
		c.State = protocol.TableRepairing
		c.Reason = "it is being rebuilt for its source's new columns or key, and keeps its former rows until then"
		if t.Repair != nil {
			c.Reason = cmp.Or(t.Repair.Waiting, c.Reason)
			c.ReadRows = t.Repair.Rows
		}
	case t.Rewrites.IsLocked && (t.Repair == nil || t.Repair.Kind == verifying):
		c.State = protocol.TableRepairing
		c.Reason = "waiting for a lock on the source's table, to see whether a rewrite has changed its rows"
	case t.Repair != nil:
		c.State = map[repairKind]string{copying: protocol.TableCopying, repairing: protocol.TableRepairing, verifying: protocol.TableFollowing}[t.Repair.Kind]
		c.Reason = cmp.Or(t.Repair.Waiting, t.Repair.Reason)
		c.ReadRows = t.Repair.Rows
	case differs(v):
		c.Reason = fmt.Sprintf("the last verification found rows that differ (%d); correct them with 'tidemark capture verify --repair'", v.Differing)
	case t.Shape != nil:
		notes := t.Shape.notes()
		if t.ReadAsUTC != nil {
			notes = append(notes, "in rows that were deleted before their type changed, these were converted in UTC: "+strings.Join(t.ReadAsUTC, ", "))
		}
		c.Reason = strings.Join(notes, "; ")
	}
	return c
}

// differs reports whether a verification, which may be nil, has found wrong rows and left them.
func differs(v *protocol.Verification) bool {
	return v != nil && v.Done && v.Differing > 0 && !v.Repair
}
