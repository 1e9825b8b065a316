package laketable_test

import (
	"bytes"
	"testing"

	"github.com/apache/iceberg-go"
	"github.com/stretchr/testify/require"
)

// manifestOf writes a manifest of one file in an identity partition, and returns its entry of a manifest list.
func manifestOf(t *testing.T, column iceberg.Type, value any) iceberg.ManifestFile {
	schema := iceberg.NewSchema(0, iceberg.NestedField{ID: 1, Name: "p", Type: column})
	spec := iceberg.NewPartitionSpec(iceberg.PartitionField{SourceIDs: []int{1}, FieldID: 1000, Name: "p", Transform: iceberg.IdentityTransform{}})
	file, err := iceberg.NewDataFileBuilder(spec, iceberg.EntryContentData, "f", iceberg.ParquetFile, map[int]any{1000: value}, nil, nil, 1, 1)
	require.NoError(t, err)
	var manifest, list bytes.Buffer
	entry := iceberg.NewManifestEntry(iceberg.EntryStatusADDED, new(int64(1)), nil, nil, file.Build())
	listed, err := iceberg.WriteManifest("m", &manifest, 2, spec, schema, 1, []iceberg.ManifestEntry{entry})
	require.NoError(t, err)
	require.NoError(t, iceberg.WriteManifestList(2, &list, 1, nil, new(int64(1)), 0, []iceberg.ManifestFile{listed}))
	read, err := iceberg.ReadManifestList(&list)
	require.NoError(t, err)
	return read[0]
}

func TestIcebergGoStillLosesTheEmptyStringAsAPartitionBound(t *testing.T) {
	listed := manifestOf(t, iceberg.StringType{}, "")
	require.Nil(t, listed.Partitions()[0].LowerBound, "manifest.listed need not mend the bounds any more")
}
