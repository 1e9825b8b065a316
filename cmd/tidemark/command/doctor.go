package command

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli/doctorcmd"
	"github.com/tidemark-io/tidemark/internal/cli/serverconf"
	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
)

func newDoctor() *cobra.Command {
	var flags *serverconf.Flags
	c := doctorcmd.New(func(c *cobra.Command) (doctorcmd.Server, error) {
		loaded, err := flags.Load(c)
		if err != nil {
			return doctorcmd.Server{}, err
		}
		return serverToExamine(loaded.Server), nil
	})
	flags = serverconf.AddFlags(c)
	return c
}

func serverToExamine(s config.Server) doctorcmd.Server {
	settings := serverconf.NodeSettings(s, serverconf.MachineLimits(s))
	server := doctorcmd.Server{
		Settings:      s,
		MetaStore:     settings.MetaStore,
		Security:      settings.Security,
		SecurityError: settings.CheckSecurity(),
		MemoryBytes:   settings.MemoryLimit,
		Descriptors:   serverconf.DescriptorLimit(),
		StartSQLWorker: func(ctx context.Context) (string, error) {
			return sqlpool.Check(ctx, sqlpool.Options{Python: settings.SQL.Python, Memory: settings.SQL.Memory})
		},
	}
	for _, l := range settings.Kafka {
		server.Kafka = append(server.Kafka, doctorcmd.Listener(l))
	}
	return server
}
