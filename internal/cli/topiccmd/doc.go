// Package topiccmd holds the commands on topics: `tidemark topic`, `produce`, `consume`, `schema`, `group` and `txn`.
package topiccmd
