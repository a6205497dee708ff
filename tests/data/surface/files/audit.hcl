audit { enabled = true }
