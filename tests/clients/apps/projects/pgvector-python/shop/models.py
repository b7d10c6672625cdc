from django.db import models
from pgvector import django as vectors


class Item(models.Model):
    shelf = models.IntegerField()
    dense = vectors.VectorField(dimensions=3)
    half = vectors.HalfVectorField(dimensions=3, null=True)
    sparse = vectors.SparseVectorField(dimensions=3, null=True)
    bits = vectors.BitField(length=3, null=True)

    class Meta:
        indexes = [
            vectors.HnswIndex(name="by_graph", fields=["dense"], m=8, opclasses=["vector_l2_ops"]),
            vectors.IvfflatIndex(
                name="by_lists", fields=["half"], lists=1, opclasses=["halfvec_cosine_ops"]
            ),
        ]
