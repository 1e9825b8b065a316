package laketable

import (
	"fmt"
	"math/rand/v2"
	"path"
	"regexp"
	"strconv"
)

// The names of a table's files, below its prefix:
//
//	metadata/VERSION-CHECKSUM.metadata.json
//	metadata/VERSION-CHECKSUM.list.avro
//	metadata/VERSION-CHECKSUM.manifest.avro
//	data/VERSION-PARTITION-BUCKET-OFFSET-TIME-ID[.sORDER.rINDEX-ROWS-MERGES][.bFILTERS].parquet
//	data/VERSION-PARTITION-BUCKET-RANDOM-TIME-ID.deletes.parquet
//
// VERSION is the one that the file was written for. A log table's [fileRun] has consecutive offsets from OFFSET on, the
// first committed at TIME; both are 0 in a primary-key table. A delete file has the ID of its data file, and
// the TIME of its oldest delete. Times are in ms since 1970. ORDER is the id of a data file's sort order, and FILTERS that of the list
// of its columns with Bloom filters. INDEX, ROWS and MERGES are a [runPart].
const (
	metadataSuffix = ".metadata.json"
	listSuffix     = ".list.avro"
	manifestSuffix = ".manifest.avro"
)

// fileName is what the name of a data or delete file says.
type fileName struct {
	bucket       Bucket
	isDeletes    bool
	dataID       uint64
	offset, time int64
	// orderID and bloomID each identify a [columnList].
	orderID, bloomID int32
	run              runPart
}

// runPart is what a sorted file's name says of its run. It is zero for other files.
type runPart struct {
	// index counts the files before this one. Their ids are consecutive.
	index int32
	// merges is the most that any row of the run has been through; see [mergeRule].
	merges int32
	// rows is the number in all files, by which a repair can tell that it has found them.
	rows int64
}

var (
	metadataPattern = regexp.MustCompile(`^metadata/(\d+)-[0-9a-f]{16}\.(?:metadata\.json|list\.avro|manifest\.avro)$`)
	dataPattern     = regexp.MustCompile(`^data/(\d+)-(\d+)-(\d+)-(\d+)-(\d+)-([0-9a-f]{16})` +
		`(?:\.s(\d+))?(?:\.r(\d+)-(\d+)-(\d+))?(?:\.b(\d+))?(\.deletes)?\.parquet$`)
)

func (n fileName) format(version int64) string {
	prefix := fmt.Sprintf("data/%08d-%d-%d", version, n.bucket.Partition, n.bucket.Number)
	if n.isDeletes {
		return fmt.Sprintf("%s-%d-%d-%016x.deletes.parquet", prefix, rand.Int64(), max(n.time, 0), n.dataID)
	}
	name := fmt.Sprintf("%s-%d-%d-%016x", prefix, n.offset, max(n.time, 0), n.dataID)
	if n.orderID != 0 {
		name += fmt.Sprintf(".s%d.r%d-%d-%d", n.orderID, n.run.index, n.run.rows, n.run.merges)
	}
	if n.bloomID != 0 {
		name += fmt.Sprint(".b", n.bloomID)
	}
	return name + ".parquet"
}

func parseFileName(name string) (fileName, error) {
	parts := dataPattern.FindStringSubmatch(name)
	if parts == nil {
		return fileName{}, fmt.Errorf("the Iceberg table lists %.200q, which Tidemark did not write", name)
	}
	number := func(text string) int64 {
		n, _ := strconv.ParseInt(text, 10, 64)
		return n
	}
	id, err := strconv.ParseUint(parts[6], 16, 64)
	bucket := Bucket{number(parts[2]), int32(number(parts[3]))}
	return fileName{
		bucket: bucket, isDeletes: parts[12] != "", dataID: id, offset: number(parts[4]), time: number(parts[5]),
		orderID: int32(number(parts[7])), bloomID: int32(number(parts[11])),
		run: runPart{index: int32(number(parts[8])), rows: number(parts[9]), merges: int32(number(parts[10]))},
	}, err
}

// writtenFor returns the version in a name, and whether the name is one that this package gives.
func writtenFor(name string) (version int64, ours bool) {
	parts := metadataPattern.FindStringSubmatch(name)
	if parts == nil {
		parts = dataPattern.FindStringSubmatch(name)
	}
	if parts == nil {
		return 0, false
	}
	version, err := strconv.ParseInt(parts[1], 10, 64)
	return version, err == nil
}

// nameOf returns the name of the file with a URL, wherever the table was when that was recorded.
func nameOf(url string) string { return path.Base(path.Dir(url)) + "/" + path.Base(url) }
