fixed:
  type: tidemark
prompts:
  host: {default: 127.0.0.1}
  port: {default: 9432, type: int}
  user: {default: dbt}
  password: {default: "", hide_input: true}
  schema: {hint: the Tidemark database that gets the models}
  threads: {default: 2, type: int}
