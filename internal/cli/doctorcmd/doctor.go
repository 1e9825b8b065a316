package doctorcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
)

// Finding is the result of one check of the doctor.
type Finding struct {
	Check  string `json:"check"`
	Status string `json:"status"` // statusOK, statusWarn or statusFail
	Detail string `json:"detail"`
}

// The outcomes of a check.
const (
	StatusOK   = "ok"
	StatusWarn = "warn"
	StatusFail = "FAIL"
)

// Okay returns the finding of a check that passed.
func Okay(check, format string, args ...any) Finding {
	return Finding{check, StatusOK, fmt.Sprintf(format, args...)}
}

func warn(check, format string, args ...any) Finding {
	return Finding{check, StatusWarn, fmt.Sprintf(format, args...)}
}

func fail(check, format string, args ...any) Finding {
	return Finding{check, StatusFail, fmt.Sprintf(format, args...)}
}

// New returns the command `tidemark doctor`. The caller adds the server's flags, which load reads when the command runs.
func New(load func(*cobra.Command) (Server, error)) *cobra.Command {
	c := &cobra.Command{
		Use:   "doctor",
		Short: "Check the machine, the data directory, the addresses and the object store of a server",
		Long: `Check what commonly goes wrong with a server that has the same flags, environment and file, whether it runs or not: that
advertised addresses lead to this server; that the data directory can be written, that its journal is sound and nothing is
in quarantine, on which file system it is and how fast that syncs; free space, descriptors, memory and the clock; that TLS
certificates are valid and name the advertised hosts; that no listener is open beside one that needs a login; that etcd
answers and compacts its history; that a SQL worker starts; that no node's compaction or other maintenance keeps failing.
Nothing is changed; a small file is written and removed again.

With --server, it checks the listeners of that running server instead. So it does with TIDEMARK_SERVER, unless the settings
have a Kafka listener. The other checks are still those of this machine and these settings.

With --store, it also tries everything that the server assumes of that object store, times it, reads the bucket's settings for
versioning, soft delete and lifecycle, and estimates the monthly cost. It writes 12 MiB under tidemark-probe/, and deletes them.
With --wal-store, it tries that store too, and compares it with the one that the data store has recorded.

The exit code is 1 if a check fails; warnings do not change it.`,
		Example: `  tidemark doctor
  tidemark doctor --store 's3://bucket/prod?region=eu-central-1'
  tidemark doctor --config /etc/tidemark.yaml
  tidemark doctor --kafka-listen 0.0.0.0:9092 --kafka-advertise broker1:9092 --output json`,
		Args: cli.NoArguments,
	}
	client, output := kclient.AddFlags(c), cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		server, err := load(c)
		if err != nil {
			return err
		}
		findings := examine(c.Context(), server, namedServer(client, server))
		if asJSON {
			err = render.WriteJSON(c.OutOrStdout(), findings)
		} else {
			err = printFindings(c, findings)
		}
		return errors.Join(err, judge(findings))
	}
	return c
}

// examine runs every check. named is nil if the listeners are those of the settings.
func examine(ctx context.Context, server Server, named *kclient.Flags) []Finding {
	s := server.Settings
	var all []Finding
	all = append(all, examineData(s.DataDir)...)
	all = append(all, examineJournal(ctx, s.DataDir)...)
	all = append(all, examineDescriptors(server.Descriptors), examineMemory(s.MemoryLimit))
	if !slices.Contains(all, journalInUse) {
		all = append(all, examineSuspension(ctx, s.DataDir)...)
	}
	all = append(all, examineClock(s.DataDir, time.Now())...)
	all = append(all, examineCertificates(ctx, server, time.Now())...)
	all = append(all, examineEtcdCertificate(s, time.Now())...)
	all = append(all, examineOpenListeners(s, s.Security)...)
	if named == nil {
		all = append(all, examineKafka(ctx, kafkaListeners(s))...)
	} else {
		all = append(all, examineNamed(ctx, named, !server.HasHTTP)...)
	}
	all = append(all, examineSQL(ctx, server))
	if s.MetaStore.URL != "" {
		etcd := examineEtcd(ctx, s.MetaStore)
		all = append(all, etcd)
		all = append(all, examineMembers(ctx, s.MetaStore)...)
		if etcd.Status != StatusFail {
			all = append(all, examineLinks(ctx, s.MetaStore)...)
		}
	}
	if s.Store != "" {
		all = append(all, examineStore(ctx, s)...)
	}
	all = append(all, examineWALStore(ctx, s)...)
	if s.HTTP != "" && (named == nil || server.HasHTTP) {
		all = append(all, examineHTTP(ctx, s))
	}
	return all
}

func printFindings(c *cobra.Command, findings []Finding) error {
	t := render.NewTable(c.OutOrStdout(), "CHECK", "", "")
	for _, f := range findings {
		t.Row(f.Check, f.Status, f.Detail)
	}
	return t.Flush()
}

// judge returns an error if any check failed.
func judge(findings []Finding) error {
	failed := 0
	for _, f := range findings {
		if f.Status == StatusFail {
			failed++
		}
	}
	if failed == 0 {
		return nil
	}
	return fmt.Errorf("%s of %d failed", render.Plural(failed, "check"), len(findings))
}
