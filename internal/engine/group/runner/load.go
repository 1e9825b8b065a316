package runner

import (
	"errors"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/records"
)

// load reads the partition and accepts requests. It reports false when the shard is to end.
func (s *Shard) load() bool {
	began := s.pool.options.Now()
	if s.isReady() { // nothing to read
		s.machine.Loaded(s.nowMs())
		return true
	}
	loaded := Loaded{Partition: s.partition}
	at, err := s.replay(&loaded)
	if err != nil {
		s.loadFailed(at, err)
		return false
	}
	s.machine.Loaded(s.nowMs())
	s.appended = loaded.Bytes
	loaded.Groups, loaded.Took = s.machine.Len(), s.pool.options.Now().Sub(began)
	s.mu.Lock()
	if s.mu.state == loading {
		s.mu.state = ready
	}
	s.mu.Unlock()
	s.pool.options.Events.Loaded(loaded)
	return true
}

func (s *Shard) isReady() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.state == ready
}

var errStopped = errors.New("the shard stops")

// replay waits for its turn and reads the partition. at is the offset of the record that it could not read, or -1.
func (s *Shard) replay(loaded *Loaded) (at int64, err error) {
	select {
	case s.pool.loading <- struct{}{}:
		defer func() { <-s.pool.loading }()
	case <-s.news:
		return -1, errStopped
	}
	skipped := Skipped{Partition: s.partition}
	at = -1
	err = s.log.Replay(s.serving, func(e Entry) error {
		select {
		case <-s.news:
			return errStopped
		default:
		}
		if loaded.Records == 0 {
			s.start = e.Offset
		}
		loaded.Records++
		loaded.Bytes += int64(len(e.Key) + len(e.Value) + recordOverhead)
		err := s.machine.Replay(e)
		if errors.Is(err, records.ErrUnknownType) {
			if skipped.Records == 0 {
				skipped.First = e.Offset
			}
			skipped.Records++
			return nil
		}
		if err != nil {
			at = e.Offset
			return fmt.Errorf("offset %d: %w", e.Offset, err)
		}
		return nil
	})
	if err == nil && skipped.Records > 0 {
		s.pool.options.Events.Skipped(skipped)
	}
	return at, err
}

// loadFailed ends a shard that could not read its partition. Requests are refused for a while, so that retrying clients
// do not cause it to be read again and again.
func (s *Shard) loadFailed(at int64, err error) {
	stopped := s.serving.Err() != nil
	if !stopped {
		s.pool.options.Events.LoadFailed(LoadFailed{Partition: s.partition, Offset: at, Err: err})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.state, s.mu.why = over, coordinator.ErrNotAvailable
	s.mu.until = s.pool.options.Now().Add(s.pool.options.RetryLoad)
	if stopped {
		s.mu.until = time.Time{}
	}
}
