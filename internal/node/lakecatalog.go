package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/lake/lakeaws"
	"github.com/tidemark-io/tidemark/internal/job/lake/lakepublish"
	"github.com/tidemark-io/tidemark/internal/listener/lakecatalog"
	"github.com/tidemark-io/tidemark/internal/service/observe"
)

func checkLakeCatalog(c Config) error {
	if c.Tables.LakeRole != "" {
		if err := lakeaws.CheckRole(c.Store, c.Tables.LakeRole); err != nil {
			return fmt.Errorf("lake-role: %w", err)
		}
	}
	if c.Tables.LakeCatalog == "" {
		return nil
	}
	err := lakepublish.CheckURL(c.Tables.LakeCatalog)
	if err != nil {
		return fmt.Errorf("lake-catalog: %w", err)
	}
	if c.Store == "" {
		return errors.New("lake-catalog needs a store that the catalog's engines can read")
	}
	return nil
}

// openLakeCatalog serves the Iceberg REST catalog, and starts publishing to an external one.
func (n *listenerStage) openLakeCatalog(ctx context.Context) error {
	c := n.config
	tables := lakecatalog.Tables{Meta: n.meta, Catalog: n.tables, Store: n.streams.RetryingBucket}
	if err := n.serveLakeCatalog(ctx, tables); err != nil {
		return err
	}
	if c.Tables.LakeCatalog == "" {
		return nil
	}
	publisher, err := lakepublish.Start(lakepublish.Options{
		URL: c.Tables.LakeCatalog, Meta: n.meta, Tables: tables, Now: c.Now, Log: n.log,
		Active: func() bool { return !n.clustered || n.meta.Leads() },
	})
	if err != nil {
		return err
	}
	n.undo("publishing to the external catalog", publisher.Close)
	return nil
}

func (n *listenerStage) serveLakeCatalog(ctx context.Context, tables lakecatalog.Tables) error {
	c := n.config
	options := lakecatalog.Options{Tables: tables, StoreURL: c.Store, CountLoad: observe.LakeLoads(n.env.Reg), Now: c.Now}
	if n.httpGate == nil {
		return nil
	}
	options.Exchange = n.httpGate.Exchange
	options.Refresh = func(ctx context.Context, name string) error {
		_, err := n.tableService.Lakes.RefreshLake(ctx, flightrpc.OnLake{Name: name})
		return err
	}
	if c.Tables.LakeRole != "" {
		vendor, err := lakeaws.NewVendor(ctx, c.Store, c.Tables.LakeRole)
		if err != nil {
			return fmt.Errorf("lake-role: %w", err)
		}
		options.Vendor = vendor
	}
	n.mount("the Iceberg catalog", icebergAPI.Routes, lakecatalog.New(options))
	return nil
}
