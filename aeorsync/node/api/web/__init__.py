"""The framework that all endpoints use: routes, errors, event streams, the OpenAPI document."""
