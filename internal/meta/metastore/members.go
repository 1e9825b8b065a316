package metastore

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/tidemark-io/tidemark/internal/meta/etcd"
)

// CheckMembers reads from each member of etcd at once, and returns an error for each that fails. It returns none for an invalid URL
// or a single member, since any other call reports those.
func CheckMembers(ctx context.Context, s MetaStore) []error {
	config, err := EtcdConfig(s)
	if err != nil || len(config.Endpoints) == 1 {
		return nil
	}
	errs := make([]error, len(config.Endpoints))
	var asking sync.WaitGroup
	for i, endpoint := range config.Endpoints {
		one := config
		one.Endpoints = []string{endpoint}
		asking.Go(func() {
			if _, err := etcd.Compacts(ctx, one); err != nil {
				errs[i] = fmt.Errorf("its member at %s does not answer, or has no leader: %w", endpoint, err)
			}
		})
	}
	asking.Wait()
	return slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}
