//! A bad member of a collection, or a request without permission, affects nothing else.
