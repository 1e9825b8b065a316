package doctorcmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/vfs"
)

// examineData checks the data directory, or where it would be created.
func examineData(dir string) []Finding {
	where, err := existing(dir)
	if err != nil {
		return []Finding{fail("data directory", "%v", err)}
	}
	writable := probeDir(where)
	if where != dir && writable.Status == StatusOK {
		writable.Detail = fmt.Sprintf("%s does not exist yet; it can be created in %s", dir, where)
	}
	found := []Finding{writable}
	if where == dir {
		found = append(found, examineQuarantine(dir))
	}
	if writable.Status != StatusFail {
		found = append(found, examineCapabilities(vfs.OS(), where))
	}
	return append(found, examineFileSystem(where)...)
}

// existing returns the directory itself, or its nearest existing ancestor.
func existing(dir string) (string, error) {
	where, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	for {
		info, err := os.Stat(where)
		switch {
		case err == nil && info.IsDir():
			if abs, _ := filepath.Abs(dir); abs == where {
				return dir, nil
			}
			return where, nil
		case err == nil:
			return "", fmt.Errorf("%s is not a directory", where)
		case !errors.Is(err, fs.ErrNotExist) || where == filepath.Dir(where):
			return "", err
		}
		where = filepath.Dir(where)
	}
}

// probeSyncs is how many small writes are synced to measure the latency, and probeWrite the size of each.
const (
	probeSyncs = 16
	probeWrite = 4096
	slowSync   = 50 * time.Millisecond
)

// probeDir writes, syncs and removes a small file.
func probeDir(dir string) Finding {
	const check = "data directory"
	f, err := os.CreateTemp(dir, ".tidemark-doctor-")
	if err != nil {
		return fail(check, "%s cannot be written: %v", dir, err)
	}
	took, err := timeSyncs(f)
	if err = errors.Join(err, f.Close(), os.Remove(f.Name())); err != nil {
		return fail(check, "%s: %v", dir, err)
	}
	median, worst := took[len(took)/2], took[len(took)-1]
	detail := fmt.Sprintf("%s is writable; syncing a small write takes %s, the slowest of %d took %s", dir,
		median.Round(time.Microsecond), probeSyncs, worst.Round(time.Microsecond))
	if median > slowSync {
		return warn(check, "%s; every acknowledgement waits that long", detail)
	}
	return Okay(check, "%s", detail)
}

// timeSyncs returns how long writes and their syncs took, the fastest first.
func timeSyncs(f *os.File) ([]time.Duration, error) {
	var took []time.Duration
	block := make([]byte, probeWrite)
	for range probeSyncs {
		began := time.Now()
		if _, err := f.Write(block); err != nil {
			return make([]time.Duration, probeSyncs), err
		}
		if err := f.Sync(); err != nil {
			return make([]time.Duration, probeSyncs), err
		}
		took = append(took, time.Since(began))
	}
	slices.Sort(took)
	return took, nil
}

// Thresholds for little free space.
const (
	littleSpace   = 1 << 30
	tooLittle     = 64 << 20
	littlePercent = 5
)

func judgeSpace(free, total int64) Finding {
	const check = "free space"
	detail := fmt.Sprintf("%s of %s", render.Size(free), render.Size(total))
	switch {
	case total == 0:
		return warn(check, "the file system tells no size, so no space is reserved: writes fail only once it is full")
	case free < tooLittle:
		return fail(check, "%s: produce will be refused", detail)
	case free < littleSpace || free/100*100 < total/100*littlePercent:
		return warn(check, "%s", detail)
	}
	return Okay(check, "%s", detail)
}

// fewDescriptors is less than a server with many partitions and clients needs.
const fewDescriptors = 10_000

func examineDescriptors(limit int64) Finding {
	const check = "descriptors"
	switch {
	case limit == 0:
		return warn(check, "the limit cannot be read")
	case limit < fewDescriptors:
		return warn(check, "at most %s open (ulimit -n, LimitNOFILE): few for many partitions and clients", render.Count(limit))
	}
	return Okay(check, "at most %s open", render.Count(limit))
}

func examineMemory(limit int64) Finding {
	if limit == 0 {
		return Okay("memory", "no limit")
	}
	return Okay("memory", "limited to %s", render.Size(limit))
}

// Limits within which a clock is plausible.
const (
	earliestYear = 2026
	latestYear   = 2100
	clockSkew    = 5 * time.Second // between this machine's clock and its file system's
)

// examineClock checks the clock for plausibility, against the file system's, and whether it is synchronized.
func examineClock(dir string, now time.Time) []Finding {
	const check = "clock"
	if year := now.Year(); year < earliestYear || year > latestYear {
		return []Finding{fail(check, "%s cannot be right: retention goes by it", now.UTC().Format(time.RFC3339))}
	}
	findings := []Finding{synchronized(now)}
	where, err := existing(dir)
	if err != nil {
		return findings
	}
	if stamp, err := fileStamp(where); err == nil {
		if skew := time.Until(stamp).Abs(); skew > clockSkew {
			findings = append(findings, warn("file times", "differ from the clock by %s", skew.Round(time.Second)))
		}
	}
	return findings
}

// fileStamp is the time that the file system gives a new file.
func fileStamp(dir string) (time.Time, error) {
	f, err := os.CreateTemp(dir, ".tidemark-doctor-")
	if err != nil {
		return time.Time{}, err
	}
	info, err := f.Stat()
	if err = errors.Join(err, f.Close(), os.Remove(f.Name())); err != nil {
		return time.Time{}, err
	}
	return info.ModTime(), nil
}

// wildcard reports whether a host stands for all addresses.
func wildcard(host string) bool {
	return host == "" || host == "0.0.0.0" || strings.Trim(host, "[]") == "::"
}
