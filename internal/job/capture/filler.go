package capture

import (
	"context"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// FillerOf returns the name of the capture that fills a table, or "". It checks no rights.
func (s *Service) FillerOf(stored *tablecatalog.Table) (string, error) {
	definitions, err := s.definitions()
	if err != nil {
		return "", err
	}
	for _, d := range definitions {
		var t tableState
		if _, err := jobrecord.Read(s.o.Meta.View(), tablesPrefix(d.Name)+stored.Name, &t); err != nil {
			return "", err
		}
		if !t.IsRemoved && (t.live().TableID == stored.ID || t.TableID == stored.ID) { // the second just after the swap of a rebuild
			return d.Name, nil
		}
	}
	return "", nil
}

// Copies is a [tableservice.CopyFinder].
func (s *Service) Copies(ctx context.Context, stored *tablecatalog.Table) ([]tableservice.Copy, error) {
	name, err := s.FillerOf(stored)
	if err != nil || name == "" {
		return nil, err
	}
	if !auth.Allowed(ctx, auth.Describe, auth.Cluster()) {
		return []tableservice.Copy{{What: "the source of a capture that you may not describe has copies of the rows"}}, nil
	}
	var t tableState
	if _, err := jobrecord.Read(s.o.Meta.View(), tablesPrefix(name)+stored.Name, &t); err != nil {
		return nil, err
	}
	purge := " && " + cmdline.Join("tidemark", "table", "purge", stored.Name, "--execute")
	copies := []tableservice.Copy{{
		What:    fmt.Sprintf("the rows come from %s in PostgreSQL, so delete them there first", t.Origin),
		Command: cmdline.Join("tidemark", "capture", "describe", name, "--wait") + purge,
	}}
	if t.Verification != nil && len(t.Verification.Examples) > 0 { // waiting fails until the table passes a verification
		copies[0].What += fmt.Sprintf("; the last verification of capture %s names rows too", name)
		copies[0].Command = cmdline.Join("tidemark", "capture", "verify", name, "--tables", cmdline.JoinList(t.Origin), "--repair") + " && " + copies[0].Command
	}
	if t.Stopped != "" {
		copies = append(copies, tableservice.Copy{
			What:    fmt.Sprintf("capture %s has stopped the table, and its reason may quote a row; once that is corrected", name),
			Command: cmdline.Join("tidemark", "capture", "resume", name) + " && " + copies[0].Command,
		})
	}
	return copies, nil
}
