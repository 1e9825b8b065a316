package browse

// Run is Search with the connections and the bound as arguments.
var Run = run
