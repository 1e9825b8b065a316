package replay

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// State is the latest replay of an ingestion, as its definition stores it.
type State struct {
	// From is the old run. Run is the new one, and the id of the source under which the replay writes to the table.
	From uint64 `json:"from"`
	Run  uint64 `json:"run"`
	// Rows is the size of the old run, which is counted before the first row is deleted.
	Rows *int64 `json:"rows,omitempty"`
	// Tallied is unset in a replay that release 0.4.0 began, which kept no tally.
	Tallied bool `json:"tallied,omitempty"`
	Done    bool `json:"done,omitempty"`
	// The counts have the same meaning as in protocol.IngestionReplay.
	Moved      int64 `json:"moved,omitempty"`
	Kept       int64 `json:"kept,omitempty"`
	Superseded int64 `json:"superseded,omitempty"`
	Skipped    int64 `json:"skipped,omitempty"`
}

// Begin returns the state of a replay from one run to another. previous may be nil.
func Begin(previous *State, from, run uint64) *State {
	s := &State{From: from, Run: run, Tallied: true}
	if previous != nil {
		s.Moved = previous.Moved
		s.Skipped = previous.Skipped
	}
	return s
}

// Describe returns the counts.
func (s *State) Describe() *protocol.IngestionReplay {
	return &protocol.IngestionReplay{Running: !s.Done, Moved: s.Moved, Kept: s.Kept, Superseded: s.Superseded, Skipped: s.Skipped}
}

// finished returns the state after the last row, given what the new run holds.
func (s State) finished(t tally, kept, superseded int64) State {
	if !s.Tallied {
		t.Moved = max(*s.Rows-kept-t.Skipped, 0)
	}
	s.Done = true
	s.Moved += t.Moved
	s.Skipped += t.Skipped
	s.Kept = kept
	s.Superseded = superseded
	return s
}

// tally counts the records that have left the errors table. It is the value of the replay's source key, and is saved before
// their rows are deleted.
type tally struct {
	Version int `json:"v"`
	// Through is the last record that was counted. Two nodes may run a replay at once.
	Through *Position `json:"through,omitempty"`
	Moved   int64     `json:"moved,omitempty"`
	Skipped int64     `json:"skipped,omitempty"`
}

// add counts the outcomes of rows, each once.
func (t *tally) add(rows []Row, outcomes map[Position]outcome) {
	for i := range rows {
		at := positionOf(&rows[i].Record)
		if t.Through != nil && !t.Through.before(at) {
			continue
		}
		t.Through = &at
		switch outcomes[at] {
		case moved:
			t.Moved++
		case skipped:
			t.Skipped++
		case kept: // these are counted in the errors table
		}
	}
}

func (j *Job) loadTally() (t tally, version uint64, err error) {
	key := tablecatalog.SourceKey(j.State.Run)
	kv, found := j.Errors.Meta.View().Get(key)
	if !found {
		return t, 0, tableservice.Errorf(tableservice.Aborted, "the replay was ended")
	}
	if err := json.Unmarshal(kv.Value, &t); err != nil {
		return t, 0, fmt.Errorf("metadata key %s: %w", key, err)
	}
	return t, kv.Version, nil
}

// deleteCounted deletes the rows of the old run that an earlier attempt has counted, so that they are not decided a second time.
func (j *Job) deleteCounted(ctx context.Context) error {
	t, _, err := j.loadTally()
	if err != nil || t.Through == nil {
		return err
	}
	return j.Errors.deleteWhere(ctx, j.State.From, fmt.Sprintf(`"partition" = %d AND "offset" <= %d`, t.Through.Partition, t.Through.Offset))
}

func (j *Job) count(ctx context.Context, rows []Row, outcomes map[Position]outcome) error {
	if len(outcomes) == 0 {
		return nil
	}
	t, version, err := j.loadTally()
	if err != nil {
		return err
	}
	t.add(rows, outcomes)
	value, err := json.Marshal(t)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	result, err := j.Errors.Meta.Do(ctx, meta.CasKv{Key: tablecatalog.SourceKey(j.State.Run), Expected: version, Value: value})
	if err == nil && !result.Swapped {
		return tableservice.Errorf(tableservice.Aborted, "another node runs the replay too")
	}
	return err
}
