"""What `etcdctl` builds on `explore`: the doctor's checks, and the web page."""
