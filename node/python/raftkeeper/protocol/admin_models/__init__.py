"""The requests and responses of the admin API, shared by the node, its clients and the OpenAPI document.

The models are plain dataclasses and typed dictionaries, so that a command need not load pydantic.
Their docstrings become the descriptions in the OpenAPI document.
Programs depend on the fields, so they may be added but never renamed or removed.
"""
