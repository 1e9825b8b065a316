package metacmd

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metastore"
	"github.com/tidemark-io/tidemark/internal/node/offline"
	"github.com/tidemark-io/tidemark/vfs"
)

// NewBackup returns the command `tidemark backup`.
func NewBackup(version string) *cobra.Command {
	c := &cobra.Command{
		Use:   "backup FILE",
		Short: "Write the metadata of a node or cluster to a file",
		Long: `Back up a metadata log to FILE: topics with their ids and settings, node epochs, streams and which objects hold them.
Records are not in it; they are in the data directory and the bucket. FILE is written atomically, replaces an older backup
but no other file, and is on disk when the command ends. A damaged log is not backed up. With - as FILE the backup goes to
standard output, and the report to standard error.

The log is the file in the data directory, or the one in etcd that --meta-url names. Servers may run meanwhile: one that
runs on the data directory hands over a copy at the socket tidemark.sock in it, to its own user and to root. The backup
holds everything that was acknowledged before the command began.`,
		Example: `  tidemark backup /backup/tidemark.meta --data-dir /var/lib/tidemark
  tidemark backup /backup/prod.meta --meta-url etcd://10.0.0.1:2379/prod`,
		Args: cli.Exactly("FILE"),
	}
	output := cli.AddOutputFlag(c)
	settings := addMetaFlags(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		source, _, err := MetaSource(c, settings)
		if err != nil {
			return err
		}
		write, report, err := backupTarget(c, args[0])
		if err != nil {
			return err
		}
		found, online, err := inspectToBackUp(c, source)
		if err != nil {
			return err
		}
		if len(found.Findings) > 0 {
			return fmt.Errorf("%w: nothing was written; 'tidemark meta check' shows the details", found.Findings[0])
		}
		taken := meta.Backup{ClusterID: found.ClusterID, TakenMs: time.Now().UnixMilli(), Build: version, State: found.State}
		b, err := taken.Encode()
		if err != nil {
			return err
		}
		if err := write(b); err != nil {
			return err
		}
		return reportBackup(report, TakenBackup{
			File: args[0], Log: found.Where, ClusterID: found.ClusterID, Index: found.State.Index(),
			Topics: found.State.TopicCount(), Streams: found.State.StreamCount(), Bytes: len(b), Online: online,
		}, asJSON)
	}
	return c
}

// standardStream is the file name that stands for standard output or input. A container without a shell has no other way to pass a file.
const standardStream = "-"

// backupTarget returns the function that writes a backup, and where the report goes.
func backupTarget(c *cobra.Command, name string) (write func([]byte) error, report io.Writer, _ error) {
	out := c.OutOrStdout()
	if name != standardStream {
		return func(b []byte) error { return vfs.WriteFileAtomic(vfs.OS(), name, b) }, out, replaceable(name)
	}
	if render.IsTerminal(out) {
		return nil, nil, cli.Usagef(c, "a backup is not text: redirect standard output to a file, and run kubectl or docker without -t")
	}
	write = func(b []byte) error {
		_, err := out.Write(b)
		return err
	}
	return write, c.ErrOrStderr(), nil
}

// inspectToBackUp reads a metadata log, from the server that is using it if one answers.
func inspectToBackUp(c *cobra.Command, source offline.MetaSource) (found *meta.Inspection, online bool, err error) {
	var none *metastore.NoServerError
	if source.URL == "" {
		found, err = metastore.InspectRunning(c.Context(), source.DataDir)
		if !errors.As(err, &none) {
			return found, true, err
		}
	}
	found, err = InspectMeta(c, source)
	var locked *meta.LockedError
	if errors.As(err, &locked) {
		err = fmt.Errorf("%w; %w (run the command as the server's user; the server's log says if it could not make the socket)", err, none)
	}
	return found, false, err
}

// replaceable makes sure that a file is a backup or does not exist, so that swapped arguments destroy nothing.
func replaceable(name string) error {
	info, err := os.Stat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() == 0:
		return nil
	case err != nil:
		return err
	}
	if _, err := readBackup(name); err != nil {
		return fmt.Errorf("the existing file is not a backup, so it is not replaced: %w", err)
	}
	return nil
}

// TakenBackup describes a backup that was taken.
type TakenBackup struct {
	File      string `json:"file"`
	Log       string `json:"log"`
	ClusterID string `json:"cluster_id"`
	Index     uint64 `json:"index"`
	Topics    int    `json:"topics"`
	Streams   int    `json:"streams"`
	Bytes     int    `json:"bytes"`
	// Online says that a running server handed it over.
	Online bool `json:"online"`
}

func reportBackup(out io.Writer, b TakenBackup, asJSON bool) error {
	if asJSON {
		return render.WriteJSON(out, b)
	}
	from := ""
	if b.Online {
		from = ", from the running server"
	}
	_, err := fmt.Fprintf(out, "%s: cluster %s as of entry %d of %s, %s, %s, %s%s\n", b.File, b.ClusterID,
		b.Index, b.Log, render.Plural(b.Topics, "topic"), render.Plural(b.Streams, "stream"), render.Size(int64(b.Bytes)), from)
	return err
}
