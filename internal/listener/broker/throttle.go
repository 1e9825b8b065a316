package broker

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
)

// throttle applies quotas to one request, as Kafka does: the response is sent at once and carries the pause, and the
// connection is not read until the pause is over. It is nil, and does nothing, when no quota can apply. It belongs to the
// reader of the connection until the answer is queued, then to the writer.
type throttle struct {
	conn   *conn
	client quota.Client
	began  time.Time
	pause  time.Duration
}

// maxRequestPause bounds the pause for request time, so that one slow request does not end a group membership.
const maxRequestPause = time.Second

// newThrottle charges what is known before a request is executed.
func (c *call) newThrottle(size int) *throttle {
	if !c.server.options.Quotas.Active() || c.session.ExemptFromQuotas(c.clientID) || c.api.access.beforeLogin {
		return nil
	}
	t := &throttle{conn: c.conn, client: quota.Client{User: c.session.UserName(), ID: c.clientID}, began: time.Now()}
	t.extend(min(t.quotas().Charge(quota.Request, t.client, 0), maxRequestPause))
	if c.key == produceKey {
		t.extend(t.quotas().Charge(quota.Produce, t.client, float64(size)))
	}
	return t
}

func (t *throttle) quotas() *quota.Limiter { return t.conn.server.options.Quotas }

func (t *throttle) extend(pause time.Duration) {
	if pause > t.pause {
		t.pause = pause
		t.conn.mutedUntil.Store(int64(time.Since(t.conn.opened) + pause))
	}
}

// executed charges the time of the handler, which delays the next request.
func (t *throttle) executed() {
	if t != nil {
		t.quotas().Charge(quota.Request, t.client, quota.RequestUnits(time.Since(t.began)))
	}
}

// fetchBudget lowers maxBytes to one second of the client's quota. ok is false if the client is over its quota already and
// must get no records.
func (t *throttle) fetchBudget(maxBytes int64) (budget int64, ok bool) {
	if t == nil {
		return maxBytes, true
	}
	if pause := t.quotas().Charge(quota.Fetch, t.client, 0); pause > 0 {
		t.extend(pause)
		return 0, false
	}
	if limit := t.quotas().Limit(quota.Fetch, t.client); limit > 0 && limit < float64(maxBytes) {
		return int64(limit), true
	}
	return maxBytes, true
}

// fetched charges bytes of records.
func (t *throttle) fetched(bytes int64) {
	if t != nil {
		t.extend(t.quotas().Charge(quota.Fetch, t.client, float64(bytes)))
	}
}

func (t *throttle) millis() int32 {
	if t == nil {
		return 0
	}
	return int32((t.pause + time.Millisecond - 1) / time.Millisecond)
}

// stamp writes the pause into a response.
func (t *throttle) stamp(resp kmsg.Response) {
	if r, ok := resp.(kmsg.SetThrottleResponse); ok && t != nil {
		r.SetThrottle(t.millis())
	}
}

// awaitUnmuted waits until the pause of earlier requests is over, or the connection stops reading.
func (c *conn) awaitUnmuted() {
	until := c.mutedUntil.Swap(0)
	if until == 0 {
		return
	}
	c.pause(time.Duration(until) - time.Since(c.opened))
}

// pause blocks the reader for d, or until the connection stops reading.
func (c *conn) pause(d time.Duration) {
	_ = backoff.Sleep(c.reading, d)
}
