package meta

import (
	"context"
	"encoding/json"
	"errors"
)

// Revoker is a [Backend] whose claims outlive their holders' processes, and that can end them early.
type Revoker interface {
	// Revoke ends the claim of a key if it has the given value, and otherwise does nothing. A holder that still runs loses the
	// claim as if it had expired.
	Revoke(ctx context.Context, key string, value []byte) error
}

// CanRevoke reports whether the backend is a [Revoker].
func (l *Log) CanRevoke() bool {
	_, can := l.backend.(Revoker)
	return can
}

// Revoke ends the liveness key of a process that [Log.Live] has listed, and its metadata lease, without waiting for them to expire.
// It reports whether the node has no key afterwards, which is false if another process of the node holds it. A process that runs
// after all takes its key again. The error is [errors.ErrUnsupported] unless [Log.CanRevoke].
func (l *Log) Revoke(ctx context.Context, process Live) (gone bool, err error) {
	revoker, can := l.backend.(Revoker)
	if !can {
		return false, errors.ErrUnsupported
	}
	key := liveKey(process.Node)
	claims, err := l.backend.Claims(ctx, key)
	if err != nil {
		return false, err
	}
	value, held := claims[key]
	if !held {
		return true, nil
	}
	var holder Live
	if json.Unmarshal(value, &holder) != nil || holder.Incarnation != process.Incarnation {
		return false, nil
	}
	// The lease goes first: it names only the node, and no later process of that can ask for it while this one has the key.
	if err := revoker.Revoke(ctx, LeaseKey, leaseValue(process.Node)); err != nil {
		return false, err
	}
	err = revoker.Revoke(ctx, key, value)
	return err == nil, err
}
