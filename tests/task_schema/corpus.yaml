# Task files for `verdicts.py`. Each begins after a line with its verdict and its name.

# valid: a script with every field of a process
name: a
trigger: {type: cron, expression: "0 2 * * *", timezone: Europe/Berlin, dst: {gap: skip}}
timeout: 1h 30m
retry: 3
env: {PORT: 5432, CI: true, VERSION: 1.10, MODE: 007, DAY: "{{run.date}}"}
script: make
interpreter: [bash, -x]
stdin: text
limits: {memory: 512MiB, output: 4096, cpu_time: 10s}
user: backup
directory: /srv
artifacts: [dist]
secrets_in_artifacts: [kubeconfig]
junit: report.xml
kill_grace: 5s
result: stdout

# valid: an interpreter for all steps, and a directory from a parameter
name: a
parameters: {team: {default: ops}}
interpreter: python3
directory: "/srv/{{parameters.team}}"
steps: [{name: b, script: print(1), result: stdout}]

# valid: a script from a file, in a container
name: a
hosts: {names: [cluster]}
script: {file: job.sh}
interpreter: sh -e
image: docker.io/library/alpine:3.20
pull: always
mounts: [{source: /srv, target: /data, read_only: true}]
kubernetes: {namespace: jobs}

# valid: waits and a poll, after a join by date
name: a
trigger: {type: after, tasks: [0190a1b2-0000-7000-8000-000000000001], by: date}
steps:
- {name: b, wait: 10m}
- {name: c, wait: "06:00"}
- {name: d, wait: {event: paid, filter: event.payload.ok, within: 1h}}
- {name: e, script: make, poll: {every: 1m, within: 1h, until: result.ready}}

# invalid: a poll without an end
{name: a, steps: [{name: b, script: make, poll: {every: 1m}}]}

# valid: an empty workspace
{name: a, workspace: true, script: make, directory: src}

# valid: a directory for all steps, a policy's name, and dates as bounds
{name: a, directory: /srv, misfire: skip, start_at: 2027-01-01, end_at: 2027-12-31, steps: [{name: b, script: make}]}

# valid: a checkout
name: a
workspace: {git: "https://git.example/a.git", ref: main, token: "{{secrets.git}}", depth: 0}
steps: [{name: test, workspace: own, script: make}]

# invalid: a workspace with an unknown field
{name: a, workspace: {git: "https://git.example/a.git", branch: main}, script: make}

# valid: lists of steps
vars: {stage: test}
name: a
parameters: {target: {type: string, enum: [staging, production], default: staging}}
steps:
- {name: lint, script: {file: job.sh}, allow_failure: true}
- {name: "unit-{{vars.stage}}", script: make, matrix: {os: [linux, mac], v: [1, 2]}, exclude: [{os: mac, v: 1}]}
- {name: approve, if: parameters.target == 'production', approval: {}}
- {name: deploy, when: none_failed, call: {task: elsewhere}}
finally:
- {name: clean, script: make clean}

# valid: a list of steps in an action
{name: a, action: {type: workflow, steps: [{name: b, script: make}]}}

# valid: steps in their short forms
name: a
parameters: {region: {type: string, default: north}}
env: {A: 1}
steps:
  one: {description: The first, script: make, env: {B: false}, retry: 0, matrix: {os: [linux, mac]}, max_parallel: 1}
  two: {needs: one, script: {file: job.sh}, hosts: {match: {role: web}, run: each, batch: [1, 50%]}}
  ask: {needs: [two], approval: {role: operator, expires: 1d, parameters: {wave: {type: integer, default: 1}}}, if: {/parameters/region: north}}
  other: {needs: ask, when: always, if: {/parameters/region: north}, call: {task: elsewhere, parameters: {a: 1}}}
finally:
  clean: {action: {type: process, shell: rm -f lock}}

# valid: the long forms of scripts
name: a
action:
  type: workflow
  steps:
    one: {action: {type: process, script: {file: job.sh}}}
    two: {action: {type: process, program: "", args: [], script: "print(1)", interpreter: [python3]}, finally: true}
    three: {action: {type: container, image: alpine, command: [], script: "true"}, approval: null}

# valid: every trigger and action, in several documents
name: a
trigger: [{type: cron, expression: "@daily"}, {type: interval, every: 15m}]
action: {type: http, method: GET, url: "https://a.example", headers: {A: b}, body: [1], completion: callback}
retry: {max_attempts: 3, jitter: 0.5, retry_on: {http_status: [429, 5xx], exit_codes: [75, 1-5]}}
circuit_breaker: {}
---
- name: b
  trigger: {type: schedules, schedules: [{type: rrule, rule: FREQ=DAILY, start: "2027-01-01T09:00:00"}]}
  action: {type: queue, queue: ios, payload: {script: 1}}
  calendars: [of-the-cluster]
  resources: {of-the-cluster: 2}
  notify: [of-the-cluster]
- {name: c, trigger: {type: after, tasks: [a, elsewhere], by: order}, action: {type: builtin, operation: noop}}
- {name: both, script: make, trigger: [{type: cron, expression: "@daily"}, {type: after, tasks: [a]}]}
- {name: d, trigger: {type: once, at: 2100-01-01T00:00:00Z}, action: {type: process, program: /nowhere, args: [a]}}
- {name: mixed, script: make, parameters: {a: {default: 1}}, trigger: [{type: cron, expression: "@daily", parameters: {a: 2}}, {type: event, name: push, filter: "has(event.payload.a)"}]}
- {name: e, trigger: {type: event, name: push, filter: {/ref: main}}, action: {type: container, image: alpine}}
- {name: f, trigger: {type: timer}, action: {type: builtin, operation: backup, parameters: {directory: /b}}}
---

# valid: empty fields, and those of a response
name: a
id: 00000000-0000-0000-0000-000000000001
version: 3
trigger:
timeout:
labels:
overlap:
action:
state: finished
script: make

# valid: anchors, merges and extension keys
$schema: tasks.schema.json
x-defaults: &defaults {timeout: 1h, retry: 2}
tasks:
- {<<: *defaults, name: a, script: make, x-note: 1}
pools:

# valid: variables beside a list, in typed fields
vars: {count: 3, minutes: 5, overlap: allow, hosts: [a], flag: true, size: 64, trigger: {type: manual}}
tasks:
- name: "a-{{vars.count}}"
  trigger: "{{vars.trigger}}"
  retry: "{{vars.count}}"
  priority: "{{ vars.count }}"
  timeout: "{{vars.minutes}}m"
  overlap: "{{vars.overlap}}"
  hosts: {names: "{{vars.hosts}}"}
  resources: {db: "{{vars.count}}"}
  steps:
    "step-{{vars.count}}":
      action: {type: process, program: /bin/sleep, args: ["{{vars.count}}"], limits: {memory: "{{vars.size}}MiB"}}
    ask: {approval: {not_requester: "{{vars.flag}}"}}
pools:
- {name: db, capacity: "{{vars.count}}"}

# valid: variables beside a task, and in a document of their own
vars: {file: job.sh}
---
vars: {name: a}
name: "{{vars.name}}"
script: {file: "{{vars.file}}"}

# valid: every setting
calendars:
- {name: holidays, timezone: Europe/Berlin, days: [12-25], windows: ["22:00-04:00"], enforce: true, version: 2}
pools:
- {name: database, capacity: 4}
limits:
- {kind: label, name: team=qa, max_concurrent: 3}
- {kind: queue, name: ios, rate: 5/10m}
notifications:
- name: on-call
  events: [TaskFailed]
  tasks: {kinds: [report], labels: {team: qa}}
  remind_every: 1d
  channel: {type: slack, url: "{{secrets.slack}}"}
  escalate: [{after: 15m, channel: {type: email, to: [ops@example.com]}}]
- {name: hook, channel: {type: webhook, url: "https://a.example"}}
- {name: page, channel: {type: pagerduty, routing_key: "{{secrets.key}}"}}
- {name: local, channel: {type: program, program: /bin/true}}
alerts:
- {name: failures, figure: failure_rate, limit: 0.2, over: 1h}
- {name: slow, figure: duration, limit: 10m}
- {name: size, figure: result, pointer: /bytes, tasks: {names: [dump]}}
- {name: rows, figure: result, pointer: /rows, step: load, below: 0.5, above: 1000, tasks: {names: [load]}}
hooks:
- {name: github, verify: github, secret: "{{secrets.github}}", event: push, types: [push]}
grants:
- {name: ops, subject: "group:ops", role: runner, labels: {job: sync}}

# invalid: no name
{script: make}
# invalid: a number as name
{name: 1, script: make}
# invalid: no work
{name: a}
# invalid: an unknown field of a task
{name: a, script: make, timeuot: 1h}
# invalid: another scheduler's schedule
{name: a, script: make, schedule: "0 2 * * *"}
# invalid: a misspelt field of a step
{name: a, steps: {b: {script: make, neds: a}}}
# invalid: another scheduler's step
{name: a, steps: {b: {run: make}}}
# invalid: a listed step without a name
{name: a, steps: [{script: make}]}
# invalid: a listed step with needs
{name: a, steps: [{name: b, script: make}, {name: c, needs: b, script: make}]}
# invalid: a name in a map of steps
{name: a, steps: {b: {name: b, script: make}}}
# invalid: an empty list of steps
{name: a, steps: []}
# invalid: a number as a condition
{name: a, steps: {b: {script: make, if: 1}}}
# invalid: another scheduler's allow_failure
{name: a, steps: {b: {script: make, continue-on-error: true}}}
# invalid: an exclusion that is not in a list
{name: a, steps: {b: {script: make, matrix: {os: [linux, mac]}, exclude: {os: mac}}}}
# invalid: no steps
{name: a, steps: {}}
# invalid: a space in the name of a step
{name: a, steps: {b c: {script: make}}}
# invalid: a script and an action
{name: a, script: make, action: {type: builtin, operation: noop}}
# invalid: a script and steps
{name: a, script: make, steps: {b: {script: make}}}
# invalid: a script and an approval
{name: a, steps: {b: {script: make, approval: {}}}}
# invalid: an unknown policy's name
{name: a, script: make, misfire: never}
# invalid: finally without steps
{name: a, script: make, finally: {b: {script: make}}}
# invalid: a list as script
{name: a, script: [make]}
# invalid: a misspelt script file
{name: a, script: {path: job.sh}}
# invalid: an interpreter without a script
{name: a, action: {type: process, program: /bin/true, interpreter: sh}}
# invalid: a field of a script beside an approval
{name: a, steps: {b: {approval: {}, env: {A: b}}}}
# invalid: mounts without an image
{name: a, script: make, mounts: []}
# invalid: a user with an image
{name: a, script: make, image: alpine, user: root}
# invalid: a list in env
{name: a, script: make, env: {A: [1]}}
# invalid: a text as trigger
{name: a, script: make, trigger: "@daily"}
# invalid: an unknown trigger
{name: a, script: make, trigger: {type: daily}}
# invalid: an unknown field of a trigger
{name: a, script: make, trigger: {type: cron, expression: "@daily", tz: UTC}}
# valid: an expression as a filter
- {name: a, script: make, trigger: {type: event, name: push, filter: "event.payload.ref.startsWith('v')"}}
- {name: b, script: make, trigger: {type: event, name: push, filter: {/a: 1}, expression: has(event.payload.b)}}

# invalid: a list as a filter
{name: a, script: make, trigger: {type: event, name: push, filter: [a]}}

# invalid: a timer among schedules
{name: a, script: make, trigger: [{type: timer}]}
# invalid: a duration without a unit
{name: a, script: make, timeout: 90}
# invalid: a duration in months
{name: a, script: make, timeout: 1M}
# valid: a size with a decimal unit
{name: a, script: make, limits: {memory: 1GB}}
# invalid: a priority out of range
{name: a, script: make, priority: 10}
# invalid: an unknown overlap
{name: a, script: make, overlap: queue}
# invalid: a text as retry
{name: a, script: make, retry: often}
# valid: a single attempt
{name: a, script: make, retry: 1}
# invalid: an unknown field of retry
{name: a, script: make, retry: {limit: 3}}
# invalid: a number as label
{name: a, script: make, labels: {a: 1}}
# invalid: a process without a program
{name: a, action: {type: process}}
# invalid: a shell and a program
{name: a, action: {type: process, shell: a, program: /bin/true}}
# invalid: an unknown method
{name: a, action: {type: http, method: FETCH, url: "https://a.example"}}
# invalid: a number as argument
{name: a, action: {type: process, program: /bin/true, args: [1]}}
# invalid: a workflow in a step
{name: a, steps: {b: {action: {type: workflow, steps: {c: {script: make}}}}}}
# invalid: a variable within a number
{vars: {a: 1}, name: a, script: make, priority: "1{{vars.a}}"}
# invalid: a list as vars
{name: a, script: make, vars: [a]}
# invalid: vars in a listed task
tasks: [{name: a, script: make, vars: {a: 1}}]
# invalid: an unknown top-level key
{defaults: {}, tasks: []}
# invalid: a merged unknown field
{x-a: &a {retries: 1}, tasks: [{name: a, script: make, <<: *a}]}
# invalid: a mistake in a later document
{name: b, script: make}
---
{name: a, script: make, tags: [a]}
# invalid: a pool without a capacity
pools: [{name: a}]
# invalid: a limit that limits nothing
limits: [{kind: queue, name: a}]
# invalid: an unknown field of a calendar
calendars: [{name: a, days: [12-25], zone: UTC}]
# invalid: an unknown event
notifications: [{name: a, events: [Failed], channel: {type: event, event: a}}]
# invalid: an unknown field of a channel
notifications: [{name: a, channel: {type: event, event: a, to: b}}]
# invalid: an unknown figure
alerts: [{name: a, figure: failures}]
# invalid: a result without a pointer
alerts: [{name: a, figure: result, tasks: {names: [dump]}}]
# invalid: an unknown verification
hooks: [{name: a, verify: gitea, event: a}]
# invalid: a grant without labels
grants: [{name: a, subject: ada, role: runner}]

# valid: reusable steps, with a file and a secret as parameters
name: a
parameters:
  orders: {type: file}
  password: {type: string, secret: true}
workspace: {git: "git@git.example:shop", ssh_key: "{{secrets.key}}", lfs: true, submodules: true}
path: [.venv/bin]
steps:
- {name: python, uses: python, with: {packages: [openpyxl]}}
- {name: load, uses: ssh, with: {host: db, script: load, files: ["{{parameters.orders}}"]}}
- {name: tell, action: {type: http, base_url: "{{secrets.shop}}", url: /loaded}}

# valid: a task that only uses a step
name: a
uses: sql
with: {url: "sqlite:/srv/shop.db", query: vacuum, transaction: false}
