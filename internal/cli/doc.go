// Package cli holds what all commands share: usage errors, argument checks and common flags.
//
// Each family of commands is a package below this one, named NOUNcmd, with a file per subcommand. It exports its constructor,
// which cmd/tidemark/command adds to the tree. Packages render, kclient and serverconf are shared between families.
package cli
