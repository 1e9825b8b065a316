package pgtypes

import (
	"encoding/binary"
	"hash/crc32"
	"net/netip"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/jackc/pgx/v5/pgtype"
)

const (
	int2vectorOID = 22
	regprocOID    = 24
	oidvectorOID  = 30
	nodeTreeOID   = 194
)

// CatalogBases are the types that only the catalog has. It must not be changed.
var CatalogBases = []Base{
	{OID: int2vectorOID, Array: 1006, Name: "int2vector", SQL: "int2vector", Size: -1, Category: "A"},
	{OID: oidvectorOID, Array: 1013, Name: "oidvector", SQL: "oidvector", Size: -1, Category: "A"},
	{OID: regprocOID, Array: 1008, Name: "regproc", SQL: "regproc", Size: 4, Category: "N"},
	{OID: nodeTreeOID, Name: "pg_node_tree", SQL: "pg_node_tree", Size: -1, Category: "Z"},
	{OID: pgtype.XIDOID, Array: pgtype.XIDArrayOID, Name: "xid", SQL: "xid", Size: 4, Category: "U"},
	{OID: pgtype.ACLItemOID, Array: pgtype.ACLItemArrayOID, Name: "aclitem", SQL: "aclitem", Size: 12, Category: "U"},
	{OID: pgtype.InetOID, Array: pgtype.InetArrayOID, Name: "inet", SQL: "inet", Size: -1, Category: "I"},
	{OID: pgtype.UnknownOID, Name: "unknown", SQL: "unknown", Size: -2, Category: "X"}, // Npgsql looks it up for untyped parameters
}

// The types of the values of [HintKey].
var (
	textHints = map[string]uint32{
		"uuid": pgtype.UUIDOID, "json": pgtype.JSONOID, "char": pgtype.QCharOID, "name": pgtype.NameOID, "varchar": pgtype.VarcharOID,
		"regproc": regprocOID, "pg_node_tree": nodeTreeOID, "aclitem": pgtype.ACLItemOID, "inet": pgtype.InetOID,
	}
	uint32Hints = map[string]uint32{"oid": pgtype.OIDOID, "oidvector": pgtype.OIDOID, "xid": pgtype.XIDOID}
)

// resultBase takes an OID of [scalarOID].
func resultBase(oid uint32) Base {
	if b, _, found := baseOf(oid); found {
		return b
	}
	return CatalogBases[slices.IndexFunc(CatalogBases, func(b Base) bool { return b.OID == oid })]
}

// vectorOID returns 0 unless a field is an int2vector or oidvector. These are arrays that begin at 0.
func vectorOID(field arrow.Field) uint32 {
	element, isList := elementOf(field)
	switch {
	case isList && element.Type.ID() == arrow.INT16 && hintOf(field) == "int2vector":
		return int2vectorOID
	case isList && element.Type.ID() == arrow.UINT32 && hintOf(field) == "oidvector":
		return oidvectorOID
	}
	return 0
}

func textVector(list array.ListLike, elements Encoder) appender {
	return func(dst []byte, row int) (_ []byte, err error) {
		start, end := list.ValueOffsets(row)
		for i := start; i < end && err == nil; i++ {
			if i > start {
				dst = append(dst, ' ')
			}
			dst, err = elements.Append(dst, int(i))
		}
		return dst, err
	}
}

// functionOID returns the number that pg_proc has for a name. The workers' catalog computes the same.
func functionOID(name string) uint32 {
	if name == "-" {
		return 0
	}
	return 3<<29 | crc32.ChecksumIEEE([]byte(name))>>3
}

// binaryOfCatalog writes a regproc or inet, which a worker has as text.
func binaryOfCatalog(oid uint32, value func(int) string) appender {
	return func(dst []byte, row int) ([]byte, error) {
		if oid == regprocOID {
			return binary.BigEndian.AppendUint32(dst, functionOID(value(row))), nil
		}
		address, err := netip.ParseAddr(value(row))
		if err != nil {
			return dst, errorf("22P02", "%.50q is not an inet", value(row))
		}
		return pgtype.NewMap().Encode(oid, pgtype.BinaryFormatCode, netip.PrefixFrom(address, address.BitLen()), dst)
	}
}
