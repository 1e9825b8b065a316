package laketable

import (
	"slices"
	"strconv"
)

// maxSummaryBuckets is the most offsets in a snapshot's summary, of which a metadata file has many. A table with more
// buckets has its offsets only in its properties.
const maxSummaryBuckets = 256

// summary returns the summary of the new snapshot, with the names that Iceberg specifies.
func (c *commit) summary() map[string]string {
	stats := c.next.Stats()
	counts := map[string]int64{
		"total-records": stats.Rows + stats.DeletedRows, "total-files-size": stats.Bytes, "total-data-files": stats.DataFiles,
		"total-delete-files": stats.DeleteFiles, "total-position-deletes": stats.DeletedRows, "total-equality-deletes": 0,
	}
	count := func(e *entry, dataVerb, verb string) {
		counts[verb+"-files-size"] += e.bytes
		if e.isDeletes {
			counts[verb+"-delete-files"]++
			counts[verb+"-position-deletes"] += e.rows
		} else {
			counts[dataVerb+"-data-files"]++
			counts[dataVerb+"-records"] += e.rows
		}
	}
	for _, e := range c.added {
		count(e, "added", "added")
	}
	for _, e := range c.removed {
		count(e, "deleted", "removed")
	}
	summary := map[string]string{"operation": "overwrite"}
	switch {
	case c.base.emptied: // it replaces every file
	case c.isCheckpoint:
		summary["operation"] = "replace"
		summary[checkpointProperty] = "true"
	case len(c.removed) == 0 && counts["added-delete-files"] == 0:
		summary["operation"] = "append"
	case !slices.ContainsFunc(c.changes, func(change Change) bool { return !change.SameRows }):
		summary["operation"] = "replace"
	case counts["added-data-files"] == 0:
		summary["operation"] = "delete"
	}
	for name, n := range counts {
		summary[name] = strconv.FormatInt(n, 10)
	}
	if offsets := c.next.metadata.offsets; len(offsets) <= maxSummaryBuckets {
		summary[offsetsProperty] = jsonText(offsets)
	}
	return summary
}
