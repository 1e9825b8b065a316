package sqlwrite

import (
	"context"
	"errors"
	"slices"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// truncation is TRUNCATE. It is a rebuild without rows, so that all buckets lose theirs at once, and views follow.
type truncation struct {
	tables  []tableName
	cascade bool
}

func parseTruncation(p *parser) (t truncation) {
	p.take("table")
	t.tables = list(p, ",", func() tableName {
		p.take("only")
		return p.tableName()
	})
	if !p.take("restart", "identity") { // there are no sequences
		p.take("continue", "identity")
	}
	t.cascade = p.cascade()
	return t
}

func (t truncation) check(ctx context.Context, s *Service, session Session) error {
	_, err := t.find(ctx, s, session)
	return err
}

// find returns the tables, if the caller may empty them.
func (t truncation) find(ctx context.Context, s *Service, session Session) (tables []*tablecatalog.Table, _ error) {
	for _, name := range t.tables {
		table, err := s.find(ctx, session, name)
		if err != nil {
			return nil, err
		}
		if err := s.authorizeRebuild(ctx, table); err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(tables, func(other *tablecatalog.Table) bool { return other.ID == table.ID }) {
			tables = append(tables, table)
		}
	}
	return tables, nil
}

// run checks all names and rights before it empties the first table.
func (t truncation) run(ctx context.Context, s *Service, session Session) error {
	tables, err := t.find(ctx, s, session)
	if err != nil {
		return err
	}
	var emptied []string
	for _, table := range tables {
		var stopped []tablecatalog.Load
		err := s.afterOthers(ctx, table, "No row of "+table.Name+" was deleted", func(l *load) error {
			stopped = s.stoppedLoads(l.target)
			return l.emptyTarget()
		})
		if err != nil {
			return afterChanging("Emptied", emptied, err)
		}
		emptied = append(emptied, table.Name)
		if err := s.dropStopped(context.WithoutCancel(ctx), stopped); err != nil {
			return afterChanging("Emptied", emptied, err)
		}
	}
	if t.cascade {
		warning.Add(ctx, "CASCADE empties no further table, since foreign keys are not kept")
	}
	return nil
}

func (l *load) emptyTarget() error {
	s, t := l.service, l.target
	counted, err := s.o.Tables.Plans.Count(l.ctx, t.Name, flightrpc.Selection{})
	if err != nil {
		return err
	}
	if counted.Rows == 0 {
		return s.confirmUnchanged(l.ctx, t)
	}
	return l.rebuild("TRUNCATE", rebuild.Statement{Table: t, Shape: protocol.Reshape{Where: "false"}})
}

// dropStopped ends loads whose target no longer has any of their rows, so that a retry cannot double them.
func (s *Service) dropStopped(ctx context.Context, loads []tablecatalog.Load) error {
	for len(loads) > 0 {
		var err error
		l, found := tablecatalog.FindLoad(s.o.Meta.View(), loads[0].Staged)
		if found && l.IsStopped {
			err = s.removeLoad(ctx, l)
		}
		switch {
		case err == nil:
			loads = loads[1:]
		case !errors.Is(err, meta.ConfigConflict): // which is the job passing the load on to the empty table
			return err
		}
	}
	return nil
}
