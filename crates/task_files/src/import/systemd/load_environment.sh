# Reads an environment file as systemd does: nothing in it is expanded or executed.
load_environment() {
  assignments=$(awk -v q="'" '
    { sub(/\r$/, ""); i = 1 }
    !more && !match($0, /^[ \t]*[A-Za-z_][A-Za-z0-9_]*[ \t]*=/) { next }
    !more { name = substr($0, 1, RLENGTH); gsub(/[ \t]/, "", name); i = RLENGTH + 1; value = ""; bare = kept = 0 }
    { for (more = 0; i <= length($0); i++) {
        c = substr($0, i, 1)
        if (c == "\\" && quote != q) {
          c = substr($0, ++i, 1)
          if (quote == "") bare = 1
          if (c == "") more = 1; else if (quote != "" && !index("\"\\`$", c)) value = value "\\"
        } else if (quote != "") { if (c == quote) c = quote = "" }
        else if (c ~ /[ \t]/) { if (bare) value = value c; continue }
        else if (!bare && (c == q || c == "\"")) { quote = c; c = "" }
        else bare = 1
        value = value (c == q ? q "\\" q q : c); kept = length(value)
      }
      if (quote != "" && !more) { value = value "\n"; kept++; more = 1 }
      if (!more) print "export " name q substr(value, 1, kept) q }
    END { if (more) print "export " name q value q }' <"$1") && eval "$assignments"
}
