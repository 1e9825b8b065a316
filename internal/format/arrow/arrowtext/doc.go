// Package arrowtext converts between Arrow and text: type names, values as plain text or JSON, and the inference of a
// column's type from its values.
//
// What AppendText or AppendJSON writes, a Parser of the same type reads back to the same value. A Parser refuses what its
// type cannot hold; only floating-point fractions are rounded.
package arrowtext
