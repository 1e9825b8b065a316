package config

func lakeKeys() []key {
	k := newKey("lake-catalog", URL, "An external Iceberg REST catalog to which the tables with a lake are also published, as "+
		"http[s]://[CLIENT:SECRET@]HOST/PATH[?warehouse=NAME]; the same on every node.",
		func(s *Server, text string) error {
			s.Tables.LakeCatalog = text
			return nil
		}, func(s *Server) string { return hideInURL(s.Tables.LakeCatalog) }, "")
	k.secret = true
	role := newKey("lake-role", Text, "The ARN of a role that can read the S3 store. The Iceberg catalog then gives engines temporary "+
		"credentials of that role for the files of one table.",
		func(s *Server, text string) error {
			s.Tables.LakeRole = text
			return nil
		}, func(s *Server) string { return s.Tables.LakeRole }, "")
	return []key{k, role}
}
