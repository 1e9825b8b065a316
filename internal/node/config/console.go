package config

// Console holds the keys of the web console.
type Console struct {
	Enabled bool   // console
	Hosts   string // console-hosts, separated by commas
}

func consoleKeys() []key {
	return []key{
		boolKey("console", func(s *Server) *bool { return &s.Console.Enabled }, true,
			"Serve the web console on http-listen: on loopback, to users who log in, and at console-hosts."),
		textKey("console-hosts", Text, func(s *Server) *string { return &s.Console.Hosts }, "",
			"Host names, separated by commas, at which anyone may use the console without a login."),
		textKey("http-origins", Text, func(s *Server) *string { return &s.HTTPOrigins }, "",
			"Origins such as https://shop.example.com, separated by commas, whose pages may send events and read tables over HTTP."),
	}
}
