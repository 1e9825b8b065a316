package doctorcmd

import (
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metastore"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
)

const (
	etcdTimeout = 5 * time.Second
	// metadataTimeout allows for reading the whole metadata log.
	metadataTimeout = time.Minute
)

// examineEtcd checks that etcd answers, and that its history does not grow until its quota is full.
func examineEtcd(ctx context.Context, store metastore.MetaStore) Finding {
	const check = "etcd"
	ctx, cancel := context.WithTimeout(ctx, etcdTimeout)
	defer cancel()
	compacted, err := metastore.HistoryIsCompacted(ctx, store)
	switch {
	case err != nil:
		return fail(check, "%v", err)
	case !compacted:
		return warn(check, "its history is not being compacted, and a light load fills the default quota within a week: run etcd with "+
			"--auto-compaction-retention=1h; this warning ends with the first compaction")
	}
	return Okay(check, "it answers, and its history is compacted")
}

// examineMembers names the members of etcd that are frozen, down or cut off from the majority.
func examineMembers(ctx context.Context, store metastore.MetaStore) (findings []Finding) {
	ctx, cancel := context.WithTimeout(ctx, etcdTimeout)
	defer cancel()
	for _, err := range metastore.CheckMembers(ctx, store) {
		findings = append(findings, warn("etcd", "%v", err))
	}
	return findings
}

// examineLinks names the broken links that the nodes have reported, and adds [examineRacks]. It is for an etcd that answers.
func examineLinks(ctx context.Context, store metastore.MetaStore) (findings []Finding) {
	const unreadable = "the nodes' reports of broken links cannot be read: %v"
	ctx, cancel := context.WithTimeout(ctx, metadataTimeout)
	defer cancel()
	backend, err := metastore.OpenCluster(ctx, store, "", true, 0)
	if _, isNew := errors.AsType[*meta.MissingError](err); isNew {
		return nil
	}
	if err != nil {
		return []Finding{warn("network", unreadable, err)}
	}
	defer func() { _ = backend.Close() }() // it was only read
	var found *meta.Inspection
	isTemporary := func(err error) bool { return errors.Is(err, meta.ErrUnavailable) } // a broken link may cut off a member of etcd
	err = backoff.Every(100*time.Millisecond).Retry(ctx, isTemporary, func() (err error) {
		found, err = meta.Inspect(ctx, backend)
		return err
	})
	if err != nil {
		return []Finding{warn("network", unreadable, err)}
	}
	for _, link := range placement.BrokenLinks(found.State) {
		to, _ := found.State.Broker(link.To)
		addresses := to.Kafka[0]
		if to.Flight != "" {
			addresses += " or " + to.Flight
		}
		findings = append(findings, fail("network", "%s at %s: check the routes and firewalls between their machines", link, addresses))
	}
	return append(findings, examineRacks(found.State)...)
}
