description: |
  Sends one mail, with attachments.
  If the server refuses a recipient, nobody gets the mail, and the step fails.
inputs:
  server:
    type: string
    minLength: 1
    literal: true
    description: "`smtps://USER:PASSWORD@HOST` or `smtp://HOST:PORT`, which uses STARTTLS if it is offered, and with a password requires it. `?tls=` can be `required`, `opportunistic`, `unverified` or `off`"
  from: {type: string, minLength: 3, description: "The sender, such as `Reports <reports@example.com>`"}
  to: {type: array, minItems: 1, description: "The recipients, each as one address or as a reference to a list of them"}
  cc: {type: array, default: [], description: Further recipients}
  bcc: {type: array, default: [], description: Recipients that the mail does not name}
  subject: {type: string, description: The subject}
  body: {type: string, default: "", description: The text}
  html: {type: boolean, default: false, description: Whether the text is HTML}
  attachments: {type: array, default: [], description: "The paths of files, which can have up to 128 MiB together"}
