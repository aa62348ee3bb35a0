hooks:
- {name: git, verify: none, event: push, sender: /sender/login}
