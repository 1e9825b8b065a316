package capture

import (
	"bytes"
	"context"

	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/meta"
)

// maxSaveBytes keeps a command well within an entry of the metadata log.
const maxSaveBytes = 256 << 10

// save waits for the rounds, and then stores what has changed. The progress comes last, since it must not pass a change that a
// table has ignored before that table's state says so.
func (s *session) save(ctx context.Context) error {
	if err := s.drain(ctx); err != nil {
		return err
	}
	var command meta.ChangeTables
	for _, name := range s.forgotten {
		command.Delete = append(command.Delete, meta.DeleteKv{Key: tablesPrefix(s.def.Name) + name})
	}
	s.forgotten = nil
	size := 0
	if now := encode(s.excluded); !bytes.Equal(now, s.savedExcluded) {
		s.savedExcluded = now
		command.Put = append(command.Put, meta.PutKv{Key: excludedKey(s.def.Name), Value: now})
		size = len(now)
	}
	for _, t := range s.tables {
		if !t.isDirty {
			continue
		}
		t.isDirty = false
		state := encode(t.tableState)
		if bytes.Equal(state, t.saved) {
			continue
		}
		t.saved = state // after an error the session ends
		if size > 0 && size+len(state) > maxSaveBytes {
			if err := s.commit(ctx, command); err != nil {
				return err
			}
			command = meta.ChangeTables{}
			size = 0
		}
		command.Put = append(command.Put, meta.PutKv{Key: tablesPrefix(s.def.Name) + t.Name, Value: state})
		size += len(state)
	}
	s.saveOffsets(&command)
	if now := encode(s.progress); !bytes.Equal(now, s.savedProgress) {
		s.savedProgress = now
		command.Put = append(command.Put, meta.PutKv{Key: progressKey(s.def.Name), Value: now})
	}
	if len(command.Put)+len(command.Delete) == 0 {
		return nil
	}
	return s.commit(ctx, command)
}

// commit changes the metadata if the session still has its lease.
func (s *session) commit(ctx context.Context, command meta.ChangeTables) error {
	_, lease := s.progress.sourceKeys()
	command.ExpectKeys = []meta.ExpectedKey{{Key: lease, Version: s.leaseVersion}}
	return s.worker.service.commit(ctx, command)
}

func (s *Service) commit(ctx context.Context, command meta.ChangeTables) error {
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	_, err := s.o.Meta.Do(ctx, command)
	return err
}
