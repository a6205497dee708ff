services {
  name = "queue"
  port = 5672
  meta { version = "3" }
  check { ttl = "1h" }
}
services {
  name = "cache"
  port = 6379
}
