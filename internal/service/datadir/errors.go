package datadir

import (
	"fmt"
	"path"
	"strings"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
)

// MetadataLostError says that the data directory has been used but that the metadata log is missing or empty. A start
// would treat every partition as a directory that does not belong here.
type MetadataLostError struct {
	Metadata    string   // where the metadata log is, or should be
	DataDir     string   // where the partitions are
	Directories []string // some of them
	Total       int      // how many there are
	Topics      []string // their topics, by the directories' names
	Empty       bool     // the file exists and is empty
	Err         error    // the error of opening the metadata log, or nil when it exists and is empty
}

func (e *MetadataLostError) Error() string {
	found := strings.Join(e.Directories, ", ")
	if e.Total > len(e.Directories) {
		found += ", …"
	}
	state := "is empty"
	if e.Err != nil && !e.Empty {
		state = "is missing"
	}
	if e.Total == 0 {
		return fmt.Sprintf("the metadata log %s %s, but %s says that a server used it: restore the metadata log from a copy, "+
			"or start with an empty data directory", e.Metadata, state, path.Join(e.DataDir, "meta.properties"))
	}
	return fmt.Sprintf("the metadata log %s %s, but %s holds %d partitions (%s) of %d topics: restore the metadata log with "+
		"'tidemark restore'; without a backup, 'tidemark recover --data-dir %s' rebuilds what it can from the partitions; "+
		"or move the partitions elsewhere to start from scratch", e.Metadata, state, e.DataDir, e.Total, found, len(e.Topics), cmdline.Quote(e.DataDir))
}

// Unwrap returns the error of opening the metadata log.
func (e *MetadataLostError) Unwrap() error { return e.Err }

// IdentityError says that the data directory belongs to another node or cluster.
type IdentityError struct {
	File     string
	What     string // "cluster id" or "node id"
	Got      string // in the file
	Expected string // by the configuration or the metadata log
}

func (e *IdentityError) Error() string {
	return fmt.Sprintf("%s: the %s is %s, not %s", e.File, e.What, e.Got, e.Expected)
}
