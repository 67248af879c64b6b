"""One small program, written with each client library that a stranded member asks to reconnect.

It takes a URL, connects with the library's defaults, and obeys the lines of its standard input:

* `get KEY` starts a linearizable read, and prints `got VALUE`.
* `hold KEY TTL` puts the key under a lease that it keeps alive. It prints `event VALUE` for each change of
  `watched`, and keeps making serializable reads, so that calls are under way when the connection changes.

jetcd's also obeys `watch KEY`, and takes a second argument as its user and password.

It prints each error that the library hands it as `error SOURCE TEXT`.
"""
