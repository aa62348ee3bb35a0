// Plain POST requests on kept-alive sockets. `node:http` costs a worker more CPU time than parsing its jobs does.
//
// Only the response of a node itself is understood: HTTP/1.1 with a length. `Nodes` uses `node:http` for anything else.
import { connect, isIP, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";

const HEAD_BYTES_MAX = 16 * 1024;
const IDLE_SOCKETS_MAX = 16;
/** A firewall may silently drop an idle connection. */
const IDLE_MS_MAX = 5_000;

export interface Reply {
  status: number;
  text: string;
}

/** The request may have taken effect, but its connection ended or its response has another form. */
type Unanswered = "closed" | "unsupported";

export class Sockets {
  readonly #url: URL;
  readonly #idle: Channel[] = [];

  constructor(address: string) {
    this.#url = new URL(address);
  }

  /** `headers` are valid lines with their line ends. It rejects only at the timeout. */
  post(path: string, headers: string, body: string, timeoutMs: number): Promise<Reply | Unanswered> {
    const { host, pathname } = this.#url;
    const channel = this.#take();
    const head = `POST ${pathname === "/" ? "" : pathname}${path} HTTP/1.1\r\nhost: ${host}\r\n${headers}`;
    channel.socket.write(`${head}content-length: ${Buffer.byteLength(body)}\r\n\r\n${body}`);

    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => {
        reject(new Error(`no response within ${timeoutMs} ms`));
        channel.socket.destroy();
      }, timeoutMs);
      channel.onReply = (reply) => {
        clearTimeout(timer);
        channel.onReply = undefined;
        channel.idleSince = performance.now();
        if (typeof reply === "string" || this.#idle.length === IDLE_SOCKETS_MAX) channel.socket.destroy();
        else this.#idle.push(channel);
        resolve(reply);
      };
    });
  }

  #take(): Channel {
    for (let channel = this.#idle.pop(); channel; channel = this.#idle.pop()) {
      if (channel.socket.writable && performance.now() - channel.idleSince < IDLE_MS_MAX) return channel;
      channel.socket.destroy();
    }

    const host = this.#url.hostname.replace(/^\[|\]$/g, "");
    const port = Number(this.#url.port);
    if (this.#url.protocol === "http:") return new Channel(connect({ host, port: port || 80 }));
    return new Channel(connectTls({ host, port: port || 443, servername: isIP(host) ? undefined : host }));
  }
}

/** A connection with at most one open request. */
class Channel {
  onReply: ((reply: Reply | Unanswered) => void) | undefined;
  idleSince = 0;
  #chunks: Buffer[] = [];
  #bytes = 0;
  /** The length of the whole response, or 0 until its head has arrived. */
  #expectedBytes = 0;

  constructor(readonly socket: Socket) {
    socket.setNoDelay();
    socket.on("data", (chunk: Buffer) => this.#receive(chunk));
    socket.on("error", () => {});
    socket.on("close", () => this.onReply?.("closed"));
  }

  #receive(chunk: Buffer): void {
    if (!this.onReply) return void this.socket.destroy();
    this.#chunks.push(chunk);
    this.#bytes += chunk.length;
    if (this.#bytes < this.#expectedBytes) return;

    const data = this.#chunks.length === 1 ? chunk : Buffer.concat(this.#chunks);
    const headEnd = data.indexOf("\r\n\r\n");
    if (headEnd < 0) return data.length > HEAD_BYTES_MAX ? this.onReply("unsupported") : undefined;
    const head = data.toString("latin1", 0, headEnd + 4);
    const status = /^HTTP\/1\.1 ([2-5]\d\d)/.exec(head)?.[1];
    const length = /\ncontent-length: *(\d+)\r/i.exec(head)?.[1];
    if (!status || !length || /\ntransfer-encoding:/i.test(head)) return this.onReply("unsupported");
    this.#expectedBytes = head.length + Number(length);
    if (data.length < this.#expectedBytes) return;

    const text = data.toString("utf8", head.length, this.#expectedBytes);
    if (data.length > this.#expectedBytes || /\nconnection: *close/i.test(head)) this.socket.destroy();
    this.#chunks = [];
    this.#bytes = this.#expectedBytes = 0;
    this.onReply({ status: Number(status), text });
  }
}
