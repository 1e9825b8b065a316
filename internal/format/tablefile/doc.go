// Package tablefile reads CSV, TSV, JSON, Parquet, Arrow IPC and .xlsx files, as people and their programs save them, into
// Arrow record batches. Except for a workbook, memory use does not depend on the size of a file.
//
// A text file is read twice: once to find its columns, their types and their spelling of numbers and dates, and once to
// convert it. A pipe is copied to a temporary file while it delivers steadily, or if its types are wanted. Once it pauses, its
// rows are delivered as they arrive. Errors name the flag of `tidemark write` that resolves them.
package tablefile
