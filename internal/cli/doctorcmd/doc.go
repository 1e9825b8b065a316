// Package doctorcmd is `tidemark doctor`: checks of the machine, the data directory and the listeners.
package doctorcmd
