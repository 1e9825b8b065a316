package nodes

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
)

const (
	mirrorName = "m"
	// syncTime allows for the interval at which a mirror copies offsets, and for its wait for a fetch that confirms them.
	syncTime = 9 * time.Second
)

// Mirror begins to copy the topic that has IsMirrored, and waits until it has a leader here.
func Mirror() Action {
	return action(func(c *cluster) bool {
		topic := c.source.history.Name
		spec := mirrorapi.Spec{Servers: []string{sourceAddress}, Topics: topic, Groups: group}
		_, err := mirrorapi.Call(c.life, c.at(3), &mirrorapi.Request{Action: mirrorapi.Create, Name: mirrorName, Spec: spec})
		return err == nil && c.awaitFor(failoverPatience, func() bool { return c.leaderLocked(topic) >= 0 && c.isSettledLocked() })
	}, "creates the mirror")
}

// CopyOffsets gives the mirror time to copy the offset of [CommitInSource].
func CopyOffsets() Action { return Wait(syncTime) }

// ExpectMirrorPaused succeeds if the mirror has found that its copy differs from the source.
func ExpectMirrorPaused() Action {
	return WithoutFaults(action(func(c *cluster) bool {
		return c.retry(failoverPatience, func() bool { return c.describeMirror().State == mirrorapi.Paused })
	}, "looks whether the mirror has paused"))
}

// describeMirror returns no state if the partition has no leader that answers.
func (c *cluster) describeMirror() mirrorapi.Partition {
	answer, err := mirrorapi.Call(c.life, c.at(c.leader(c.source.history.Name)), &mirrorapi.Request{Action: mirrorapi.Describe, Name: mirrorName})
	if err != nil || len(answer.Mirrors[0].Mirrored) == 0 {
		return mirrorapi.Partition{}
	}
	return answer.Mirrors[0].Mirrored[0].Partitions[0]
}

// endMirror checks the copy, and then promotes it, so that it is checked as any topic is.
func (c *cluster) endMirror() {
	var err error
	isRight := c.retry(recoveryTime, func() bool {
		if c.source.node != nil { // see [LoseSource]
			err = c.compareMirror()
		}
		return err == nil
	})
	if !isRight {
		c.failf("the mirror neither equals its source nor has paused for a reason: %v", err)
	}
	if err := c.promote(recoveryTime); err != nil {
		c.failf("the mirror cannot be promoted: %v", err)
	}
}

// Promote forces the promotion of the mirror. An attempt that a fault holds up goes on beside the following steps.
func Promote() Action {
	return action(func(c *cluster) bool {
		isPromoted := false
		c.background(func() {
			err := c.promote(failoverPatience)
			c.update(func() { isPromoted = err == nil })
		})
		return c.awaitFor(failoverPatience, func() bool { return isPromoted })
	}, "promotes the mirror by force")
}

// promote returns why the last attempt within a time has not finished.
func (c *cluster) promote(limit time.Duration) (err error) {
	c.retry(limit, func() bool {
		var answer *mirrorapi.Response
		answer, err = mirrorapi.Call(c.life, c.at(3), &mirrorapi.Request{Action: mirrorapi.Promote, Name: mirrorName, Force: true})
		if err == nil && answer.Waiting != "" {
			err = errors.New(answer.Waiting)
		}
		return err == nil
	})
	return err
}

// compareMirror returns an error while the mirror may still have work to do. What no further work could mend fails the run.
func (c *cluster) compareMirror() error {
	s := c.source
	state := c.describeMirror()
	offset, offsetErr := c.copiedOffset()
	shown, _, err := c.consume(c.life, c.leader(s.history.Name), s.history)
	if err = cmp.Or(offsetErr, err); err != nil {
		return err
	}
	if !slices.ContainsFunc(append([][]record{s.written}, s.lostLogs...), func(log []record) bool { return hasAll(log, shown) }) {
		c.failf("the mirror has %v, which the source never had at one time", shown)
	}
	passed := slices.DeleteFunc(slices.Clone(shown), func(r record) bool { return r.offset >= offset })
	if offset >= 0 && !slices.ContainsFunc(s.commits, func(read []record) bool { return hasAll(read, passed) }) {
		c.failf("the group's offset %d is past %v, which the group has not read in the source", offset, passed)
	}

	here, there := valuesByKey(shown), valuesByKey(s.written)
	hasSurplus := slices.ContainsFunc(slices.Collect(maps.Keys(here)), func(key string) bool { return there[key] == "" })
	switch {
	case hasSurplus && state.State == mirrorapi.Paused && state.Reason != "":
		return nil
	case state.State != mirrorapi.Mirroring || !maps.Equal(here, there):
		return fmt.Errorf("it is %q (%s) with %v, and the source has %v", state.State, state.Reason, here, there)
	case len(s.commits) > 0 && offset != int64(len(s.commits[len(s.commits)-1])):
		return errors.New("the group's last offset is not copied")
	}
	return nil
}

// copiedOffset returns -1 if the group has none.
func (c *cluster) copiedOffset() (int64, error) {
	if len(c.source.commits) == 0 {
		return -1, nil
	}
	request := &kmsg.OffsetFetchRequest{Version: 5, Group: group}
	response, err := request.RequestWith(c.life, c.at(c.leader(Offsets)))
	if err != nil {
		return -1, err
	}
	if len(response.Topics) == 0 {
		return -1, kerr.ErrorForCode(response.ErrorCode)
	}
	return response.Topics[0].Partitions[0].Offset, nil
}

func hasAll(log, records []record) bool {
	return !slices.ContainsFunc(records, func(r record) bool { return !slices.ContainsFunc(log, r.equals) })
}

// valuesByKey returns what a compaction would leave of some records.
func valuesByKey(records []record) map[string]string {
	values := map[string]string{}
	for _, r := range records {
		values[r.key] = r.value
	}
	maps.DeleteFunc(values, func(_, value string) bool { return value == "" })
	return values
}
