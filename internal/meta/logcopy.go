package meta

import (
	"context"
	"fmt"
)

// What a copy of the log outside its backend needs: the entries, a way to hold up a proposal until it is copied, and cheap
// comparisons of states.

// Entries returns encoded entries from an index on, for [DecodeEntry]: at most limit, and at least one if the log has
// reached the index. The caller owns them. The error matches [ErrTruncated] if a snapshot has replaced the first.
func (l *Log) Entries(ctx context.Context, from uint64, limit int) ([][]byte, error) {
	return l.backend.Read(ctx, from, limit)
}

// ProposalHook runs after commands were applied or rejected, with a state from before they were proposed.
type ProposalHook func(ctx context.Context, before *State, commands []Command) error

// AfterPropose makes [Log.Propose] call hook before it returns results, on the caller's goroutine. An error of the hook is
// returned in their place and matches [ErrOutcomeUnknown]. It replaces any earlier hook.
func (l *Log) AfterPropose(hook ProposalHook) { l.hook.Store(&hook) }

func (l *Log) runHook(ctx context.Context, before *State, commands []Command) error {
	hook := l.hook.Load()
	if hook == nil {
		return nil
	}
	if err := (*hook)(ctx, before, commands); err != nil {
		return fmt.Errorf("%w: %w", err, ErrOutcomeUnknown)
	}
	return nil
}

// SameTables reports, in constant time, whether no command has touched a table, partition or bucket between two states of
// one [Log]. It may report false for states whose tables are equal.
func (s *State) SameTables(other *State) bool { return s.tables.root == other.tables.root }

// SameContent is like [State.SameTables] for everything but the index, the clock, deletions that were carried out, and the
// pair with the ignored key.
func (s *State) SameContent(other *State, ignoredKey string) bool {
	same := s.SameTables(other) && s.level == other.level &&
		s.nextProducerID == other.nextProducerID && s.nextDestroyedSeq == other.nextDestroyedSeq &&
		s.nodes.root == other.nodes.root && s.brokers.root == other.brokers.root && s.topics.root == other.topics.root &&
		s.streams.root == other.streams.root && s.prepared.root == other.prepared.root
	if !same {
		return false
	}
	for key := range s.ChangedKeys(other, "") {
		if key != ignoredKey {
			return false
		}
	}
	return true
}
