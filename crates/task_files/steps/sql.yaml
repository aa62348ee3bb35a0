description: |
  Runs SQL on PostgreSQL, MySQL, MariaDB or SQLite, and stops at the first error.
  The result has the number of `changed` rows, and the `count` of the last rows that a statement returned. With `load` it has the number of `loaded` rows. Without `csv` or `json` it also has those `rows`, each as an object. They must fit in a result, which usually has 16 KiB.
  The step commits only after it has stored the rows. A `commit` among the statements ends its transaction early, and so does a change of the schema in MySQL.
inputs:
  url:
    type: string
    minLength: 1
    literal: true
    description: "`postgres://USER:PASSWORD@HOST/DATABASE`, `mysql://…` or `sqlite:PATH`. Only `sqlite:PATH?mode=rwc` creates a missing file. The query has options, such as `sslmode=verify-full` or `ssl-ca=FILE`"
  password: {type: string, default: "", credential: true, description: "The password that replaces the one in the URL, without percent-encoding"}
  database: {type: string, default: "", description: The database or path that replaces the one in the URL}
  query: {type: string, default: "", literal: true, description: The statements}
  file: {type: string, default: "", literal: true, description: "The path of a file with them, in place of `query`"}
  parameters: {type: object, default: {}, description: "Values, which keep their types. The statements read them as `:name` or `:'name'` in PostgreSQL, `@name` in MySQL and `:name` in SQLite"}
  transaction: {type: boolean, default: true, description: Whether all statements run in one transaction}
  csv: {type: string, default: "", description: "The path of a file for the rows, with a header"}
  json: {type: string, default: "", description: "The path of a file for the `rows` and their `count`, in place of `csv`. It keeps nulls and numbers"}
  load: {type: string, default: "", description: "The path of a CSV file whose rows are inserted into `table` before the statements run. Its header names the columns"}
  table: {type: string, default: "", literal: true, description: "The table for `load`, written as in SQL"}
  before_load: {type: string, default: "", literal: true, description: "Statements that run before `load`, for example to create or empty the table"}
  separator: {type: string, default: "", maxLength: 1, description: "The character between the values of `load`. By default it is the comma, semicolon, tab or vertical bar of the header"}
  encoding: {type: string, default: "", description: "The encoding of `load`, such as `windows-1252`, if it has no byte-order mark and is not UTF-8"}
  decimal: {type: string, default: "", enum: ["", ".", ","], description: "The decimal mark of `load`. Without it, a number such as `1,234` is refused"}
  date_format: {type: string, default: "", description: "The format of the dates of `load`, such as `%d.%m.%Y`. Without it, only dates such as `2027-01-31` are accepted"}
  empty_rows: {type: string, default: "", enum: ["", skip, load], description: "Whether `load` skips a row without any value, or loads it as NULLs. Without it, such a row is refused"}
one_of: [query, file]
one_of_unless: load
needs: {load: table}
excludes: {csv: json}
