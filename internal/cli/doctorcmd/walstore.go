package doctorcmd

import (
	"context"
	"errors"
	"io/fs"

	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/table/serverstore"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
)

// examineWALStore tries the WAL store, if there is one, and compares it with what the data store has recorded.
func examineWALStore(ctx context.Context, s config.Server) (findings []Finding) {
	if s.WALStore != "" {
		findings = newStoreTrial(true).runAt(ctx, s.WALStore)
		for i := range findings {
			findings[i].Check = "wal " + findings[i].Check
		}
	}
	findings = append(findings, examineWALVolume(s)...)
	if s.Store == "" {
		return findings
	}
	ctx, cancel := context.WithTimeout(ctx, cleanupTimeout)
	defer cancel()
	return append(findings, examineWALRecord(ctx, s)...)
}

func examineWALRecord(ctx context.Context, s config.Server) []Finding {
	const check = "wal store record"
	var record streamhost.WALRecord
	data, err := serverstore.ReadObjects(ctx, s.Store)
	if err == nil {
		defer func() { _ = data.Close() }()
		record, err = streamhost.ReadWALRecord(ctx, data)
	}
	switch {
	case !record.IsSeparate() && s.WALStore == "":
		return nil
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return []Finding{warn(check, "not checked: %s", render.Text(err.Error()))}
	case !record.IsSeparate():
		return []Finding{Okay(check, "the WAL store is not attached yet; that happens once every node runs with it")}
	}
	wal, err := serverstore.OpenWAL(ctx, data, s.WALStore, serverstore.ReadObjects)
	if err != nil {
		return []Finding{fail(check, "%s", render.Text(err.Error()))}
	}
	defer func() { _ = wal.Close() }()
	return []Finding{Okay(check, "it is the one that the data store has recorded")}
}
