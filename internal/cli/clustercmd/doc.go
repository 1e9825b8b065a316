// Package clustercmd holds the commands on a whole cluster: `tidemark cluster`, `user`, `acl`, `quota`, `mirror` and `config convert`.
package clustercmd
