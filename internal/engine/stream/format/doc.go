// Package format encodes and decodes what streams store: records, WAL objects, data objects, their indexes and their keys.
// Decoders accept untrusted bytes and do not copy payloads.
package format
