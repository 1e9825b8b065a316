package protocol

// OpRoute is a DoExchange of rows for the buckets that they belong to.
const OpRoute = "route"

// Route is the command of [OpRoute].
type Route struct {
	Op   string   `json:"op"`
	Path []string `json:"path"`
}
