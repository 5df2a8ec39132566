"""A FastAPI service that processes documents: `uvicorn examples.documents.service:app`."""
