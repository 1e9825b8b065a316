package tokens

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/security/policy"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// usagePrefix and a token's name are the key of its usage in the metadata.
	usagePrefix = "http/token-usage/"
	// saveInterval bounds the writes to the metadata that the holder of a token can cause.
	saveInterval = time.Minute
	saveTimeout  = 5 * time.Second
	maxRefusals  = 5
	// commandsAtOnce keeps an entry of the metadata log small.
	commandsAtOnce = 32
)

// usage is what has happened to one token. Adding the same to it twice changes nothing.
type usage struct {
	LastUsedMs int64 `json:"last_used_ms,omitempty"`
	// Refusals has the latest for each reason, the newest first.
	Refusals []protocol.TokenRefusal `json:"refusals,omitempty"`
}

func (u usage) with(other usage) usage {
	all := slices.Concat(other.Refusals, u.Refusals)
	slices.SortStableFunc(all, func(a, b protocol.TokenRefusal) int { return cmp.Compare(b.TimeMs, a.TimeMs) })
	sum := usage{LastUsedMs: max(u.LastUsedMs, other.LastUsedMs)}
	for _, refusal := range all {
		isRepeated := slices.ContainsFunc(sum.Refusals, func(newer protocol.TokenRefusal) bool { return newer.Reason == refusal.Reason })
		if !isRepeated && len(sum.Refusals) < maxRefusals {
			sum.Refusals = append(sum.Refusals, refusal)
		}
	}
	return sum
}

// Tracker records the last use and the recent refusals of tokens. A node knows its own at once, and those of the others after they
// were saved. It is safe for concurrent use.
type Tracker struct {
	meta   *meta.Log
	tokens func() map[policy.TokenHash]*policy.Token
	now    func() time.Time
	stop   context.CancelFunc
	saving sync.WaitGroup

	mu sync.Mutex
	// local has, by name, what this node has seen since it started.
	local map[string]usage
}

// StartTracker returns a tracker that saves to the metadata until it is closed.
func StartTracker(metadata *meta.Log, tokens func() map[policy.TokenHash]*policy.Token, now func() time.Time, log *slog.Logger) *Tracker {
	ctx, stop := context.WithCancel(context.Background())
	t := &Tracker{meta: metadata, tokens: tokens, now: now, stop: stop, local: map[string]usage{}}
	t.saving.Go(func() {
		ticker := time.NewTicker(saveInterval)
		defer ticker.Stop()
		for ctx.Err() == nil {
			select {
			case <-ticker.C:
			case <-ctx.Done():
			}
			if err := t.save(context.WithoutCancel(ctx)); err != nil {
				log.Debug("the usage of tokens was not saved", "error", err)
			}
		}
	})
	return t
}

// Close saves a last time.
func (t *Tracker) Close(context.Context) error {
	t.stop()
	t.saving.Wait()
	return nil
}

// Note records that a token was accepted or, unless the reason is empty, that a request with it was refused.
func (t *Tracker) Note(name, reason string) {
	now := t.now().UnixMilli()
	t.mu.Lock()
	defer t.mu.Unlock()
	u := t.local[name]
	if reason == "" {
		u.LastUsedMs = now
	} else {
		reason = strings.ToValidUTF8(fmt.Sprintf("%.200s", reason), "\uFFFD")
		u = u.with(usage{Refusals: []protocol.TokenRefusal{{TimeMs: now, Reason: reason}}})
	}
	t.local[name] = u
}

// of leaves out what has happened to an earlier token of the same name.
func (t *Tracker) of(token *policy.Token, view *meta.State) usage {
	var stored usage
	if kv, found := view.Get(usagePrefix + token.Name); found {
		_ = json.Unmarshal(kv.Value, &stored) // one that is corrupt is replaced
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	u := stored.with(t.local[token.Name])
	if u.LastUsedMs < token.CreatedMs {
		u.LastUsedMs = 0
	}
	u.Refusals = slices.DeleteFunc(u.Refusals, func(r protocol.TokenRefusal) bool { return r.TimeMs < token.CreatedMs })
	return u
}

// save stores what the metadata lacks, and forgets revoked tokens. What loses a race with another node is stored the next time.
func (t *Tracker) save(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	view := t.meta.View()
	var commands []meta.Command
	exists := map[string]bool{}
	for _, token := range t.tokens() {
		exists[token.Name] = true
		value, _ := json.Marshal(t.of(token, view)) // a plain struct
		stored, _ := view.Get(usagePrefix + token.Name)
		if string(value) != cmp.Or(string(stored.Value), "{}") {
			commands = append(commands, meta.CasKv{Key: usagePrefix + token.Name, Expected: stored.Version, Value: value})
		}
	}
	for key := range view.List(usagePrefix) {
		if !exists[strings.TrimPrefix(key, usagePrefix)] {
			commands = append(commands, meta.DeleteKv{Key: key})
		}
	}
	t.mu.Lock()
	maps.DeleteFunc(t.local, func(name string, _ usage) bool { return !exists[name] })
	t.mu.Unlock()
	for some := range slices.Chunk(commands, commandsAtOnce) {
		if _, err := t.meta.Propose(ctx, some...); err != nil {
			return err
		}
	}
	return nil
}
