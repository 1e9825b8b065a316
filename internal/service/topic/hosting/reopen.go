package hosting

import (
	"errors"
	"syscall"
	"time"

	"github.com/tidemark-io/tidemark/vfs"
)

// reopenInterval is how often opening is retried for partitions that lack space or descriptors. They are not damaged, so
// they are served as soon as there is room, without a restart.
const reopenInterval = time.Second

// lacksRoom reports whether a partition could not be opened for lack of a resource that may become available.
func lacksRoom(err error) bool {
	return vfs.IsNoSpace(err) || errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// reopenLater retries opening logs until each one is open or has failed for good.
func (s *Set) reopenLater(plans []logPlan) {
	if len(plans) == 0 {
		return
	}
	again := s.maintainer.NewTask(func(time.Time) time.Time {
		s.env.Go(func() { s.reopenLater(s.reopen(plans)) })
		return time.Time{}
	})
	again.Due(s.env.Now().Add(reopenInterval))
}

// reopen opens logs and returns those that still lack room.
func (s *Set) reopen(plans []logPlan) (left []logPlan) {
	s.putBackWaiting()
	for i, p := range plans {
		if s.env.Life.Err() != nil {
			return nil
		}
		if (p.hasFailed && !s.endFailedEpoch(p)) || s.reopenLog(p) {
			left = append(left, plans[i])
		}
	}
	return left
}

// reopenLog opens one log, with its topic's current settings, and reports whether it still lacks room.
func (s *Set) reopenLog(p logPlan) (again bool) {
	defer s.Lock(p.topic)()
	t, ok := s.meta.View().TopicByID(p.id)
	if !ok {
		return false // deleted meanwhile
	}
	if p.host, ok = s.partitions.get(p.id); !ok || p.host.absent(int(p.index)) || p.host.logs[p.index] != nil {
		return false
	}
	config := s.catalog.Topic(s.meta.View(), t).Config
	if leavePageCache(p.config, config) {
		p.watermark = -1 // it does not say what is flushed
	}
	p.config = config
	l, err := s.tryLog(p)
	if err == nil && p.hasFailed {
		if err = s.lowerCheckpoints(l); err != nil {
			l = nil
		}
	}
	if lacksRoom(err) {
		return true
	}
	s.partitions.opened(p.host, p.index, l, s.unserved(p, err))
	if err == nil {
		h := p.host.resized(0)
		h.stale = true
		s.partitions.add(p.id, h)
		s.Apply(p.id)
		s.env.Log.Info("a partition is served again", "topic", p.topic, "partition", p.index)
	}
	return false
}
