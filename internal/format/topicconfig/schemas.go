package topicconfig

// The names of the settings that make the broker check records against the schema registry.
const (
	KeySchemaValidationName   = "tidemark.key.schema.validation"
	ValueSchemaValidationName = "tidemark.value.schema.validation"
)

func schemaSettings() []setting {
	return []setting{
		boolSetting(KeySchemaValidationName, func(c *Config) *bool { return &c.KeySchemaValidation }, false,
			"Refuses a batch unless each key is null, or names a version of the subject TOPIC-key and fits that schema."),
		boolSetting(ValueSchemaValidationName, func(c *Config) *bool { return &c.ValueSchemaValidation }, false,
			"Refuses a batch unless each value is null, or names a version of the subject TOPIC-value and fits that schema."),
	}
}
