// Package integration tests subsystems through whole nodes in one process. Its tests share a package because each package that
// starts a node links the server again. The names of files and tests begin with their subject, so -run TestIngest_ selects one.
package integration
