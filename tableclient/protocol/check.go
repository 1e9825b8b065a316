package protocol

// OpCheckRows is the op of a DoPut that stores nothing.
const OpCheckRows = "check_rows"

// CheckRows is the command of a DoPut that fails as the creation of a table would, or a first write of one of its batches.
type CheckRows struct {
	Op string `json:"op"`
	CreateTable
}
