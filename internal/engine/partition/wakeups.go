package partition

import "context"

// Wakeups delays the syncs of small appends to several logs, and the wake-ups of their followers, until [Wakeups.Send]. The
// appends of one request then share one sync and one response to each follower; otherwise the first would have those to itself.
//
// It belongs to one goroutine, which must call Send before it waits for an append or for anything slow. The zero value is ready,
// and a nil one delays nothing.
type Wakeups struct {
	logs  []*diskLog
	bytes int
}

// delayedBytes is how much is appended before the wake-ups are sent anyway, so that the disk works during a large request.
const delayedBytes = 64 << 10

// add records an append that has joined a round of its log.
func (w *Wakeups) add(l *diskLog, bytes int) {
	if w == nil {
		l.announceAppends()
		return
	}
	w.logs = append(w.logs, l)
	w.bytes += bytes
	if w.bytes >= delayedBytes {
		w.Send()
	}
}

// Send starts the syncs and wakes the followers of the appends since the last call. It never waits.
func (w *Wakeups) Send() {
	if w == nil {
		return
	}
	for _, l := range w.logs {
		l.announceAppends()
	}
	clear(w.logs)
	w.logs, w.bytes = w.logs[:0], 0
}

// announceAppends starts the log's sync, and wakes the followers' fetches so that they sync while the leader does.
func (l *diskLog) announceAppends() {
	l.syncer.start()
	if l.replica != nil {
		l.front.watchers.wakeAppended()
	}
}

// expired makes a budget refuse what it cannot give at once.
var expired = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// admit is [Log.admit] that sends the wake-ups before it waits, because the delayed appends may hold the room.
func (w *Wakeups) admit(ctx context.Context, l *diskLog, n int64) (shares, error) {
	mode := l.front.settings.Load().mode
	if held, err := l.admit(expired, n, mode); err == nil {
		return held, nil
	}
	w.Send()
	return l.admit(ctx, n, mode)
}
